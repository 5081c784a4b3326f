apiVersion: apps/v1
kind: DaemonSet
metadata: {name: fairlead-speaker, namespace: fairlead-system}
spec:
  template:
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: no-speaker, operator: DoesNotExist}]}]
