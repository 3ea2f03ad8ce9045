apiVersion: v2
name: zephyrfs
description: Coordinators of a ZephyrFS storage network, and optionally storage nodes
type: application
version: 0.21.0
appVersion: 0.21.0
kubeVersion: ">=1.27.0-0"
