apiVersion: v2
name: zkdash
description: A read-only dashboard and monitor for many Apache ZooKeeper clusters
type: application
version: 2.1.0-dev.0
appVersion: 2.1.0.dev0
