# Heartbeats wait behind no list: the API server serves Leases of Fairlead like those of its own controllers, and not in the queues
# of all service accounts.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: fairlead-leases
  labels:
    app.kubernetes.io/name: fairlead
spec:
  # The priority level of Kubernetes' own leader elections, which every API server has.
  priorityLevelConfiguration:
    name: leader-election
  matchingPrecedence: 200
  distinguisherMethod:
    type: ByUser
  rules:
    - subjects:
        - kind: ServiceAccount
          serviceAccount:
            name: fairlead-speaker
            namespace: fairlead-system
        - kind: ServiceAccount
          serviceAccount:
            name: fairlead-controller
            namespace: fairlead-system
      resourceRules:
        - apiGroups: [coordination.k8s.io]
          resources: [leases]
          verbs: [get, create, update, delete]
          namespaces: [fairlead-system]
