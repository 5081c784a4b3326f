apiVersion: v2
name: fairlead
description: A load balancer for bare-metal Kubernetes that uses IPVS, and announces addresses with ARP, NDP or BGP
type: application
version: 0.1.0
appVersion: v0.1.0
kubeVersion: ">=1.30.0-0"
keywords: [load-balancer, bare-metal, ipvs, vip]
