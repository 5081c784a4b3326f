# What people on call need for kubectl fairlead status, why, test, top and report. Nobody has these roles until you bind both:
#   kubectl create clusterrolebinding fairlead-on-call --clusterrole=fairlead-on-call --group=GROUP
#   kubectl -n fairlead-system create rolebinding fairlead-on-call --role=fairlead-on-call --group=GROUP
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-on-call
  labels:
    app.kubernetes.io/name: fairlead
rules:
  - apiGroups: [fairlead.dev]
    resources: [vips, vippools, bgppeers]
    verbs: [get, list, watch]
  # Ask speakers, which then connect to the backends of any Service.
  - apiGroups: [fairlead.dev]
    resources: [nodequeries]
    verbs: [create, watch, deletecollection]
  - apiGroups: [""]
    resources: [services, nodes, events]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # test names the policies that select a pod.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-on-call
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods, pods/log, configmaps]
    verbs: [get, list]
  - apiGroups: [apps]
    resources: [daemonsets, deployments]
    verbs: [get, list]
