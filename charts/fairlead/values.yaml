# The image of all pods. Set it as one string: REGISTRY/fairlead:TAG. A tool that needs the parts must set both repository and tag.
# The chart refuses the placeholder registry.invalid.
image:
  repository: registry.invalid/fairlead
  tag: ""             # empty: the chart's appVersion
  digest: ""          # sha256:…, which decides over the tag
imagePullPolicy: ""
imagePullSecrets: []

# spec.loadBalancerClass of the Services to serve, and whether to serve those without a class, too.
loadBalancerClass: fairlead.dev/lb
classless: true

# Where the datapath is: host (in the node's network namespace) or isolated (in one of its own).
placement: host

# How long a holder may be silent before other nodes take its VIPs: 150ms to 10s. Raise it for virtual machines that pause.
failoverTimeout: 400ms
# Whether speakers look for other hosts with the address of a VIP. Turn it off behind a router with proxy ARP.
conflictDetection: true
# Whether speakers probe a backend at which clients fail, and eject it if the probe fails, too.
outlierDetection: true

# VIPPools by name, each with its spec: {lan: {addresses: [192.0.2.10-192.0.2.50]}}.
pools: {}
# BGPPeers by name, each with its spec: {fabric: {localASN: 64512}}.
bgpPeers: {}

controller:
  replicas: 2
  resources: {}       # replaces that of the manifests, if set; likewise strategy and tolerations. GOMEMLIMIT follows the limit
  strategy: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}        # the controllers prefer different nodes, unless podAntiAffinity is set
  podAnnotations: {}
  podLabels: {}
  priorityClassName: "" # empty: system-cluster-critical
  extraArgs: []
  env: []

speaker:
  resources: {}
  initResources: {}   # of the init container, which loads the kernel modules
  updateStrategy: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: "" # empty: system-node-critical
  extraArgs: []
  env: []
  seLinuxType: ""     # empty means spc_t, or with modulesAtBoot (Talos) the type of the runtime
  modulesAtBoot: false # true where nodes load ip_vs and ip_vs_mh at boot: on Talos no container may load them

# Writes the headers of the PROXY protocol, on the nodes of the speakers. Needs placement host.
relay:
  enabled: false
  resources: {}
  updateStrategy: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: "" # empty: that of the speakers
  extraArgs: []
  env: []

# Installs and updates the CustomResourceDefinitions. They stay when the release is uninstalled, and VIPs with them.
crds: true

# For tenants who do not trust each other: refuses spec.externalIPs of Services, and endpoints that tenants write themselves.
tenantPolicy: false

podDisruptionBudget: false
# Lets pods reach nothing of the controllers but their metrics. Speakers are in the nodes' network, where no policy applies.
networkPolicy: false

monitoring:
  traffic: services   # metrics of traffic for each port of a Service; backends: also for each backend; or "off"
  podMonitor: false   # these two need the Prometheus operator
  rules: false
  disabledAlerts: []  # alerts to leave out, such as FairleadNoBGPPeer where Calico announces the pools
  runbookURL: ""      # your copy of the page with the runbooks, without an anchor. Empty: that of the project
  dashboard: false    # a ConfigMap for the sidecar of Grafana
  labels: {}          # of the PodMonitor, the rules and the dashboard, by which they are selected
