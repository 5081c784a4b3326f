apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-speaker-privileged
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  # The role for the SecurityContextConstraints "privileged", which OpenShift has.
  name: system:openshift:scc:privileged
subjects:
  - kind: ServiceAccount
    name: fairlead-speaker
    namespace: fairlead-system
