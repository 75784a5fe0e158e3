apiVersion: v2
name: quorate
description: A Quorate cluster, an etcd-compatible server for distributed locks, leader election and queues
type: application
version: 0.15.0
appVersion: "0.15.0"
kubeVersion: ">=1.27.0-0"
