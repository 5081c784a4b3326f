# Runs fairlead-lb on a control-plane node. The pod needs no cluster, Secret or kubeconfig.
apiVersion: v1
kind: Pod
metadata:
  name: fairlead-lb
  namespace: kube-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: lb
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  automountServiceAccountToken: false
  # fairlead-lb hands the VIP over before it ends.
  terminationGracePeriodSeconds: 30
  initContainers:
  - name: prepare
    image: registry.invalid/fairlead:devel
    command: [fairlead-lb, prepare]
    securityContext: {privileged: true}
    volumeMounts:
    - {name: modules, mountPath: /lib/modules, readOnly: true}
  containers:
  - name: lb
    image: registry.invalid/fairlead:devel
    command: [fairlead-lb, --proc-sys-net=/host/proc/sys/net]
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext:
      readOnlyRootFilesystem: true
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW]}
      # SELinux would refuse an ordinary container the directories of the host.
      seLinuxOptions: {type: spc_t}
    # There is no liveness probe: a restart helps no slow host, and the kernel removes the VIP by
    # itself if fairlead-lb hangs.
    readinessProbe:
      httpGet: {path: /readyz, port: 7474}
    resources:
      requests: {cpu: 50m, memory: 48Mi}
      limits: {memory: 256Mi}
    volumeMounts:
    - {name: config, mountPath: /etc/fairlead, readOnly: true}
    - {name: run, mountPath: /run/fairlead-lb}
    - {name: proc-sys-net, mountPath: /host/proc/sys/net}
  volumes:
  - name: config
    hostPath: {path: /etc/fairlead, type: Directory}
  - name: run
    hostPath: {path: /run/fairlead-lb, type: DirectoryOrCreate}
  - name: proc-sys-net
    hostPath: {path: /proc/sys/net, type: Directory}
  - name: modules
    hostPath: {path: /lib/modules}
