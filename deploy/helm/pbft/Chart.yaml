apiVersion: v2
name: pbft
description: The replica and etcd gateway of one organisation in a Byzantine fault-tolerant cluster, or a whole test cluster
version: 0.1.6
appVersion: 0.1.6
kubeVersion: ">=1.27.0-0"
