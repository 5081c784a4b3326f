apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-speaker
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-speaker
rules:
  - apiGroups: [fairlead.dev]
    resources: [vips]
    verbs: [get, list, watch]
  - apiGroups: [fairlead.dev]
    resources: [vips/status]
    verbs: [patch]
  # The routers to which VIPs are announced by BGP.
  - apiGroups: [fairlead.dev]
    resources: [bgppeers]
    verbs: [get, list, watch]
  - apiGroups: [fairlead.dev]
    resources: [bgppeers/status]
    verbs: [patch]
  # Questions of kubectl fairlead, and the answers.
  - apiGroups: [fairlead.dev]
    resources: [nodequeries]
    verbs: [list, watch]
  - apiGroups: [fairlead.dev]
    resources: [nodequeries/status]
    verbs: [patch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
  # Whether Fairlead is being uninstalled.
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [fairlead-system]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-speaker
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-speaker
subjects:
  - kind: ServiceAccount
    name: fairlead-speaker
    namespace: fairlead-system
---
# Heartbeats and claims.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-speaker
  namespace: fairlead-system
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, update, delete]
  # Whether Fairlead is being uninstalled.
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [fairlead-speaker]
    verbs: [list, watch]
  # Whether a stopping speaker is being replaced, or its node shuts down.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  # The passwords of BGP sessions.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [fairlead-bgp]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-speaker
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-speaker
subjects:
  - kind: ServiceAccount
    name: fairlead-speaker
    namespace: fairlead-system
---
# Whether Cilium sends answers of pods past netfilter. Fairlead itself may run in kube-system, so this Role has another name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-speaker-cilium
  namespace: kube-system
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [cilium-config]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-speaker-cilium
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-speaker-cilium
subjects:
  - kind: ServiceAccount
    name: fairlead-speaker
    namespace: fairlead-system
