apiVersion: v2
name: zkdash
description: A read-only dashboard and monitor for many Apache ZooKeeper clusters
type: application
version: 1.8.0
appVersion: 1.8.0
