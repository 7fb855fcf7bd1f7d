apiVersion: v2
name: zkdash
description: A read-only dashboard and monitor for many Apache ZooKeeper clusters
type: application
version: 2.0.0-dev.0
appVersion: 2.0.0.dev0
