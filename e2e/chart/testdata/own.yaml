# What an administrator has created beside the chart.
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: own}
spec: {addresses: [10.87.103.1]}
---
apiVersion: fairlead.dev/v1alpha1
kind: VIP
metadata: {name: 10.87.103.1}
spec: {address: 10.87.103.1}
