- name: the generated DaemonSet for control planes
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kubevip}
    data: {range-global: 192.0.2.40-192.0.2.60}
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: kube-vip-ds}
    spec:
      selector: {matchLabels: {name: kube-vip-ds}}
      updateStrategy: {type: RollingUpdate}
      template:
        metadata: {labels: {name: kube-vip-ds}}
        spec:
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                - matchExpressions: [{key: node-role.kubernetes.io/master, operator: Exists}]
                - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
          hostNetwork: true
          tolerations: [{effect: NoSchedule, operator: Exists}]
          containers:
          - name: kube-vip
            args: [manager]
            securityContext: {capabilities: {add: [NET_ADMIN]}}
            env:
            - {name: vip_arp, value: "false"}
            - {name: vip_interface, value: lo}
            - {name: vip_nodename, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: vip_cidr, value: "32"}
            - {name: port, value: "6443"}
            - {name: cp_enable, value: "true"}
            - {name: svc_enable, value: "true"}
            - {name: address, value: 192.0.2.100}
            - {name: bgp_enable, value: "true"}
            - {name: bgp_as, value: "64512"}
            - {name: bgp_peeraddress}
            - {name: bgp_peeras, value: "65000"}
            - {name: bgp_sourceif, value: lo}
            - {name: bgp_peers, value: "192.0.2.1:64513:hunter2:false:1179::true;100;100;3,192.0.2.2:64513"}
            - {name: enable_upnp, value: "true"}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: kubevip-global
    spec:
      addresses:
      - 192.0.2.40-192.0.2.60
      allowEgress: true
      announce:
      - BGP
      internalTraffic: ServiceProxy
      nodeSelector:
        matchExpressions:
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: kube-vip-1
    spec:
      addresses:
      - 192.0.2.1
      asn: 64513
      bfd: true
      localASN: 64512
      nodeSelector:
        matchExpressions:
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
      sourceInterface: lo
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: kube-vip-2
    spec:
      addresses:
      - 192.0.2.2
      asn: 64513
      localASN: 64512
      nodeSelector:
        matchExpressions:
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
      sourceInterface: lo
  notes:
  - 'DaemonSet/kube-vip-ds: env.address "192.0.2.100" configures the API server''s VIP (cp_enable), which stops working when you remove kube-vip. The control plane VIP is not converted. Keep kube-vip running for this VIP with svc_enable set to false, or move the VIP to fairlead-lb first (docs/tasks/control-plane.md). A router accepts only one session from each node, so kube-vip and Fairlead cannot both use BGP on the same node.'
  - 'DaemonSet/kube-vip-ds: this object runs on control plane nodes, so the converted objects select nodes with the label node-role.kubernetes.io/control-plane. On kubeadm clusters, these nodes do not announce VIPs because they have the label node.kubernetes.io/exclude-from-external-load-balancers. Remove that label, or remove the node selectors.'
  - 'DaemonSet/kube-vip-ds: env.bgp_peers[0].port "1179" has no equivalent in Fairlead. Fairlead always connects to port 179. Configure the router to listen on that port.'
  - 'DaemonSet/kube-vip-ds: env.bgp_peers[0].BFD "100;100;3" has no equivalent in Fairlead. When spec.bfd of a BGPPeer is true, Fairlead uses an interval of 300 ms and a multiplier of 3. The router can negotiate a longer interval.'
  - 'DaemonSet/kube-vip-ds: env.bgp_peers[0].password is not converted, because Fairlead reads BGP passwords from the Secret fairlead-bgp. Run "kubectl -n fairlead-system create secret generic fairlead-bgp --from-literal=kube-vip-1=PASSWORD", with one --from-literal for each BGPPeer that has a password.'
  - 'DaemonSet/kube-vip-ds: env.enable_upnp "true" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
- name: flags count as variables do
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kubevip}
    data: {range-global: 192.0.2.40-192.0.2.60}
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: flags}
    spec:
      template:
        spec:
          nodeSelector: {edge: "yes"}
          containers:
          - name: kube-vip
            image: ghcr.io/kube-vip/kube-vip:v1.0.0
            args: [manager, --arp, --services, --interface, eth0, --serviceInterface=eth1, --peerPass, -hunter2, --tableID=7]
            envFrom: [{configMapRef: {name: more}}]
          - {name: sidecar}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: kubevip-global
    spec:
      addresses:
      - 192.0.2.40-192.0.2.60
      allowEgress: true
      interfaces:
      - eth1
      internalTraffic: ServiceProxy
      nodeSelector:
        matchLabels:
          edge: "yes"
  notes:
  - 'DaemonSet/flags: spec.template.spec.containers[1] "sidecar" is not the kube-vip container. It is not converted.'
  - 'DaemonSet/flags: spec.template.spec.containers[0].envFrom "[{configMapRef: {name: more}}]" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
  - 'DaemonSet/flags: args.--peerPass "(hidden)" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
  - 'DaemonSet/flags: args.--tableID "7" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
- name: pods for the control plane alone say nothing about pools
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kubevip}
    data: {range-global: 192.0.2.40-192.0.2.60}
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: control}
    spec:
      template:
        spec:
          nodeSelector: {edge: "yes"}
          containers:
          - name: kube-vip
            image: ghcr.io/kube-vip/kube-vip:v1.0.0
            env:
            - {name: cp_enable, value: "true"}
            - {name: vip_address, value: 192.0.2.100}
            - {name: bgp_enable, value: "true"}
            - {name: bgp_peers, value: "192.0.2.1:64513:hunter2:false"}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: kubevip-global
    spec:
      addresses:
      - 192.0.2.40-192.0.2.60
      allowEgress: true
      internalTraffic: ServiceProxy
  notes:
  - 'DaemonSet/control: env.vip_address "192.0.2.100" configures the API server''s VIP (cp_enable), which stops working when you remove kube-vip. The control plane VIP is not converted. Keep kube-vip running for this VIP with svc_enable set to false, or move the VIP to fairlead-lb first (docs/tasks/control-plane.md). A router accepts only one session from each node, so kube-vip and Fairlead cannot both use BGP on the same node.'
  - 'DaemonSet/control: this object does not announce Services, because svc_enable is not true. Its settings are not converted.'
  - 'DaemonSet/control: env.bgp_peers "(hidden)" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
- name: the pod networks of egress go into the pool
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kubevip}
    data: {range-global: 192.0.2.40-192.0.2.60}
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: egress}
    spec:
      template:
        spec:
          containers:
          - name: kube-vip
            env:
            - {name: svc_enable, value: "true"}
            - {name: egress_podcidr, value: "10.245.0.0/16,fd00:245::/56"}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: kubevip-global
    spec:
      addresses:
      - 192.0.2.40-192.0.2.60
      allowEgress: true
      clusterNetworks:
      - 10.245.0.0/16
      - fd00:245::/56
      internalTraffic: ServiceProxy
- name: passwords in odd places are not shown
  input: |
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: odd}
    spec:
      template:
        spec:
          containers:
          - name: kube-vip
            image: ghcr.io/kube-vip/kube-vip:v1.0.0
            command: [sh, -c, "kube-vip manager --peerPass hunter2"]
            env:
            - {name: bgp_enable, value: "true"}
            - {name: bgp_as, value: "64512"}
            - {name: bgp_peers, value: "192.0.2.1:64513:a,hunter2:false,2001:db8::1:64513:hunter2"}
            - {name: routers, value: "192.0.2.2:64513:hunter2:false"}
            - {name: https_proxy, value: "http://user:hunter2@proxy.example"}
            - {name: bgp_hold_time, valueFrom: {secretKeyRef: {name: bgp, key: hold}}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: kube-vip-1
    spec:
      addresses:
      - 192.0.2.1
      asn: 64513
      localASN: 64512
  notes:
  - 'DaemonSet/odd: env.bgp_hold_time uses valueFrom, so its value is not in the input. Replace valueFrom with the literal value, and convert again. Do not do this for passwords.'
  - 'DaemonSet/odd: env.bgp_peers[0].password is not converted, because Fairlead reads BGP passwords from the Secret fairlead-bgp. Run "kubectl -n fairlead-system create secret generic fairlead-bgp --from-literal=kube-vip-1=PASSWORD", with one --from-literal for each BGPPeer that has a password.'
  - 'DaemonSet/odd: env.bgp_peers[1] does not start with an IP address. The BGP peer is not converted. Use the format 192.0.2.1:ASN or [2001:db8::1]:ASN.'
  - 'DaemonSet/odd: env.bgp_peers[2] does not start with an IP address. The BGP peer is not converted. Use the format 192.0.2.1:ASN or [2001:db8::1]:ASN.'
  - 'DaemonSet/odd: this object announces Services, but the input has no address ranges for them. Add the ConfigMap kubevip to the input and convert again, or create a VIPPool with spec.announce set to [BGP].'
  - 'DaemonSet/odd: env.routers "(hidden)" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
  - 'DaemonSet/odd: env.https_proxy "(hidden)" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
  - 'DaemonSet/odd: args[0] "sh" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
  - 'DaemonSet/odd: args.-c "(hidden)" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
- name: nodes that no selector can express
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kubevip}
    data: {range-global: 192.0.2.40-192.0.2.60}
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: named}
    spec:
      template:
        spec:
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n1]}]}]
          containers:
          - name: kube-vip
            image: ghcr.io/kube-vip/kube-vip:v1.0.0
            env: [{name: vip_arp, value: "true"}]
  notes:
  - 'DaemonSet/named: spec.template.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchFields "[{key: metadata.name, operator: In, values: [n1]}]" is a restriction that cannot be converted. Pool kubevip-global is not converted. Correct or remove the field, and convert again.'
- name: a limit on nodes without a pool
  input: |
    apiVersion: v1
    kind: Pod
    metadata: {name: kube-vip}
    spec:
      nodeSelector: {edge: "yes"}
      containers: [{env: [{name: vip_arp, value: "true"}, {name: bgp_peerpass, vaule: hunter2}]}]
  notes:
  - 'Pod/kube-vip: this object announces Services, but the input has no address ranges for them. Add the ConfigMap kubevip to the input and convert again, or create a VIPPool.'
  - 'Pod/kube-vip: spec.nodeSelector "{edge: yes}" selects nodes, but the input has no pool to apply the selector to. Set it in spec.nodeSelector of your VIPPool.'
  - 'Pod/kube-vip: spec.containers[0].env[1].vaule "(hidden)" is not converted. Did you mean value?'
