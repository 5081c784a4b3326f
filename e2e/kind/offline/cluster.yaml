# The cluster of ../cluster.yaml for one slow processor. CoreDNS and kind's network plugin are left
# out, because their images cannot be pulled.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking:
  ipFamily: dual
  disableDefaultCNI: true
  kubeProxyMode: nftables
kubeadmConfigPatches:
  - |
    kind: ClusterConfiguration
    # kind writes v1beta3 for Kubernetes before 1.36, and changes these maps to lists for v1beta4.
    etcd:
      local:
        extraArgs: {unsafe-no-fsync: "true", heartbeat-interval: "1000", election-timeout: "10000"}
    apiServer: {timeoutForControlPlane: 15m} # of v1beta3; v1beta4 has the timeouts below
    controllerManager: {extraArgs: {leader-elect: "false"}}
    scheduler: {extraArgs: {leader-elect: "false"}}
  - |
    kind: InitConfiguration
    skipPhases: [preflight, addon/coredns]
    # No test reads the statistics of containers, which a kubelet would collect every 10 s.
    nodeRegistration: {kubeletExtraArgs: {housekeeping-interval: 1m}}
    patches: {directory: /kind/patches}
    timeouts:
      controlPlaneComponentHealthCheck: 15m
      kubeletHealthCheck: 10m
      kubernetesAPICall: 5m
  - |
    kind: JoinConfiguration
    skipPhases: [preflight]
    nodeRegistration: {kubeletExtraArgs: {housekeeping-interval: 1m}}
    timeouts: {tlsBootstrap: 15m, kubeletHealthCheck: 10m, kubernetesAPICall: 5m, discovery: 10m}
  - |
    kind: KubeletConfiguration
    # The kernel of the lab has no CONFIG_CFS_BANDWIDTH.
    cpuCFSQuota: false
