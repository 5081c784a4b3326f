# What fairlead-controller may do, and no more.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-controller
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-controller
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
rules:
  # Read what Services ask for; get: confirm that one is gone before its addresses are released.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch]
  # Publish their addresses.
  - apiGroups: [""]
    resources: [services/status]
    verbs: [patch]
  # Their labels say which pools their Services may use.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  # No Service gets an address of a node.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
  # Nor one of the cluster's own networks: ClusterIPs (Kubernetes 1.33), and the API server's addresses.
  - apiGroups: [networking.k8s.io]
    resources: [servicecidrs]
    verbs: [list]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    resourceNames: [kubernetes]
    verbs: [get]
  # Nor the address of a router.
  - apiGroups: [fairlead.dev]
    resources: [bgppeers]
    verbs: [list, watch]
  - apiGroups: [fairlead.dev]
    resources: [vippools]
    verbs: [list, watch]
  # Counts and conditions.
  - apiGroups: [fairlead.dev]
    resources: [vippools/status]
    verbs: [update]
  # A VIP object is an allocation.
  - apiGroups: [fairlead.dev]
    resources: [vips]
    verbs: [get, list, watch, create, update, delete]
  # What is with a claim, and with an address that no pool holds any more.
  - apiGroups: [fairlead.dev]
    resources: [vips/status]
    verbs: [update]
  # Questions to speakers that kubectl fairlead left behind.
  - apiGroups: [fairlead.dev]
    resources: [nodequeries]
    verbs: [list, delete]
  # Beside Calico's eBPF data plane: the addresses that it leaves to Fairlead.
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [felixconfigurations]
    resourceNames: [default]
    verbs: [get]
  # Say what was done and why something could not be; patch: count an event that repeats.
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-controller
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-controller
subjects:
  - kind: ServiceAccount
    name: fairlead-controller
    namespace: fairlead-system
---
# ConfigMaps that map addresses to Services (--vip-configmap). Bound in the namespace of Fairlead below; to have one elsewhere read,
# bind it there: kubectl -n kube-system create rolebinding fairlead-vips --clusterrole=fairlead-configmaps
# --serviceaccount=fairlead-system:fairlead-controller
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-configmaps
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
rules:
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-configmaps
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-configmaps
subjects:
  - kind: ServiceAccount
    name: fairlead-controller
    namespace: fairlead-system
---
# The Lease by which replicas agree on one that works.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-controller
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
rules:
  # A creation has no name yet that a rule could match.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # Speakers list the addresses of their nodes in their heartbeats. Those of removed nodes are deleted.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [list, watch, delete]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [fairlead-controller]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-controller
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-controller
subjects:
  - kind: ServiceAccount
    name: fairlead-controller
    namespace: fairlead-system
