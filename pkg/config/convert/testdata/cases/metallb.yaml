- name: MetalLB pool without default values
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata:
      name: lan
      namespace: metallb-system
      creationTimestamp: "2024-05-01T10:00:00Z"
      uid: 0a
    spec:
      addresses: [192.0.2.16/28, 192.0.2.40-192.0.2.50, "2001:DB8:0::10 - 2001:db8::20"]
      autoAssign: true
      avoidBuggyIPs: true
    status: {assignedIPv4: 3}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: lan
    spec:
      addresses:
      - 192.0.2.16/28
      - 192.0.2.40-192.0.2.50
      - 2001:db8::10-2001:db8::20
      avoidBuggyIPs: true
      internalTraffic: ServiceProxy
- name: addresses are normalised and duplicates removed
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: lan}
    spec:
      addresses: [192.0.2.20/28, 192.0.2.16/28, 192.0.2.40/32, 192.0.2.41-192.0.2.41]
      autoAssign: false
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: lan
    spec:
      addresses:
      - 192.0.2.16/28
      - 192.0.2.40
      - 192.0.2.41
      autoAssign: false
      internalTraffic: ServiceProxy
- name: priorities are reversed, and unset priority stays last
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: second}
    spec: {addresses: [192.0.2.0/28], serviceAllocation: {priority: 50, namespaces: [shop, shop]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: last}
    spec: {addresses: [192.0.2.16/28], serviceAllocation: {namespaceSelectors: [{matchLabels: {team: "a"}}]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: first}
    spec:
      addresses: [192.0.2.32/28]
      serviceAllocation:
        priority: 1
        serviceSelectors: [{matchExpressions: [{key: tier, operator: In, values: [edge, front]}]}]
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: second
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
      namespaces:
      - shop
      priority: 10
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: last
    spec:
      addresses:
      - 192.0.2.16/28
      internalTraffic: ServiceProxy
      namespaceSelectors:
      - matchLabels:
          team: a
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: first
    spec:
      addresses:
      - 192.0.2.32/28
      internalTraffic: ServiceProxy
      priority: 20
      serviceSelectors:
      - matchExpressions:
        - key: tier
          operator: In
          values:
          - edge
          - front
- name: pool that selects no Services is used only on request
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: asked, namespace: metallb-system}
    spec: {addresses: [192.0.2.0/28], autoAssign: true, serviceAllocation: {priority: -1}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: asked
    spec:
      addresses:
      - 192.0.2.0/28
      autoAssign: false
      internalTraffic: ServiceProxy
  notes:
  - 'IPAddressPool/metallb-system/asked: spec.serviceAllocation.priority "-1" is negative, and MetalLB defines no order for negative values. Set spec.priority of the VIPPool. In Fairlead, the pool with the highest number is used first.'
  - 'IPAddressPool/metallb-system/asked: spec.serviceAllocation does not select any Services, so MetalLB uses the pool only when a Service requests it. The converted pool has spec.autoAssign set to false. Remove that field if any Service may use the pool.'
- name: invalid addresses get a note, and valid ones stay
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: lan, namespace: metallb-system}
    spec: {addresses: [192.0.2.300/24, 192.0.2.9-192.0.2.1, 224.0.0.0/24, 192.0.2.0/28], brandNew: {x: 1}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: none, namespace: metallb-system}
    spec: {addresses: [lan]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: lan
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
  notes:
  - 'IPAddressPool/metallb-system/lan: spec.addresses "192.0.2.300/24" is not a CIDR. Use a CIDR (192.0.2.0/28, 2001:db8::/120), a range (192.0.2.10-192.0.2.20), or a single address (192.0.2.10).'
  - 'IPAddressPool/metallb-system/lan: spec.addresses "192.0.2.9-192.0.2.1" ends before it begins. Use 192.0.2.1-192.0.2.9.'
  - 'IPAddressPool/metallb-system/lan: spec.addresses "224.0.0.0/24" includes addresses of 224.0.0.0/4, which is multicast (RFC 5771). Remove these addresses, because clients cannot connect to them.'
  - 'IPAddressPool/metallb-system/none: spec.addresses "lan" contains "lan", which is not an IP address. Use a CIDR (192.0.2.0/28, 2001:db8::/120), a range (192.0.2.10-192.0.2.20), or a single address (192.0.2.10).'
  - 'IPAddressPool/metallb-system/none: spec.addresses has no valid address. The pool is not converted.'
  - 'IPAddressPool/metallb-system/lan: spec.brandNew "{x: 1}" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
- name: pool with an invalid restriction is left out
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: lan, namespace: metallb-system}
    spec: {addresses: [192.0.2.0/28], serviceAllocation: {namespaces: [No_Namespace]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: wan, namespace: metallb-system}
    spec: {addresses: [192.0.2.16/28], serviceAllocation: {serviceSelectors: [{matchExpressions: [{key: a, operator: Near}]}]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: good}
    spec: {addresses: [192.0.2.32/28]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: good
    spec:
      addresses:
      - 192.0.2.32/28
      internalTraffic: ServiceProxy
  notes:
  - 'IPAddressPool/metallb-system/lan: spec.serviceAllocation contains "No_Namespace", which is not a valid namespace name. The pool is not converted. Correct the field, and convert again.'
  - 'IPAddressPool/metallb-system/wan: spec.serviceAllocation has an invalid selector ("Near" is not a valid label selector operator). The pool is not converted. Correct the field, and convert again.'
- name: notes for BGP settings and overlapping pools
  input: |
    apiVersion: metallb.io/v1beta2
    kind: BGPPeer
    metadata: {name: router, namespace: metallb-system}
    spec:
      myASN: 64512
      peerASN: 64513
      peerAddress: 10.0.0.1
      holdTime: 90s
      bfdProfile: fast
      passwordSecret: {name: router}
      sourceAddress: 10.0.0.2
      nodeSelectors: [{matchLabels: {rack: a}}, {matchLabels: {rack: b}}]
    ---
    apiVersion: metallb.io/v1beta2
    kind: BGPPeer
    metadata: {name: wrong, namespace: metallb-system}
    spec: {myASN: 64512, peerASN: 64513, peerAddress: router.example}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BFDProfile
    metadata: {name: fast, namespace: metallb-system}
    ---
    apiVersion: metallb.io/v1beta1
    kind: Community
    metadata: {name: near, namespace: metallb-system}
    spec: {communities: [{name: near, value: "64512:100"}]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPAdvertisement
    metadata: {name: all, namespace: metallb-system}
    spec: {communities: [near, "large:64512:1:2", far], localPref: 200, aggregationLength: 32, peers: [router, wrong]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: L2Advertisement
    metadata: {name: lan, namespace: metallb-system}
    spec: {ipAddressPools: [lan]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: lan, namespace: metallb-system}
    spec: {addresses: [192.0.2.0/28]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: other, namespace: metallb-system}
    spec: {addresses: [192.0.2.8-192.0.2.20]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: ServiceL2Status
    metadata: {name: l2-x, namespace: metallb-system}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: lan
    spec:
      addresses:
      - 192.0.2.0/28
      announce:
      - LAN
      - BGP
      bgpPeers:
      - router
      - wrong
      communities:
      - 64512:100
      - "64512:1:2"
      internalTraffic: ServiceProxy
      withdrawWithoutBackends: true
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: other
    spec:
      addresses:
      - 192.0.2.8-192.0.2.20
      announce:
      - BGP
      bgpPeers:
      - router
      - wrong
      communities:
      - 64512:100
      - "64512:1:2"
      internalTraffic: ServiceProxy
      withdrawWithoutBackends: true
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: router
    spec:
      addresses:
      - 10.0.0.1
      asn: 64513
      bfd: true
      gracefulRestart: false
      holdSeconds: 90
      localASN: 64512
      nodeSelector:
        matchExpressions:
        - key: rack
          operator: In
          values:
          - a
          - b
      sourceAddress: 10.0.0.2
  notes:
  - 'BGPAdvertisement/metallb-system/all: spec.localPref "200" has no equivalent in Fairlead. Set spec.communities of the VIPPool, and configure the routers to set the local preference by community.'
  - 'BGPAdvertisement/metallb-system/all: spec.communities[2] "far" is not a valid BGP community or the name of a Community in the input. The community is not converted. Use a value such as 64512:100, or add the Community to the input.'
  - 'BFDProfile/metallb-system/fast: spec is not converted. When spec.bfd of a BGPPeer is true, Fairlead uses an interval of 300 ms and a multiplier of 3. The router can negotiate a longer interval.'
  - 'BGPPeer/metallb-system/router: spec.passwordSecret is not converted, because Fairlead reads BGP passwords from the Secret fairlead-bgp. Run "kubectl -n fairlead-system create secret generic fairlead-bgp --from-literal=router=PASSWORD", with one --from-literal for each BGPPeer that has a password.'
  - 'BGPPeer/metallb-system/wrong: spec.peerAddress "router.example" is not an IP address. The BGP peer is not converted. Correct the value, and convert again.'
  - 'BGPAdvertisement/metallb-system/all: spec.peers[1] "wrong" is not one of the converted BGP peers. The converted pools still list wrong in spec.bgpPeers. Create that BGPPeer, or remove the name from the pools.'
  - objects of kind ServiceL2Status are not converted (metallb-system/l2-x).
  - 'VIPPool/other: spec.addresses "192.0.2.8/29" overlaps pool lan, and Fairlead allocates overlapping addresses only from the older pool. Remove these addresses from one of the two pools.'
- name: AddressPool of earlier versions
  input: |
    apiVersion: metallb.io/v1beta1
    kind: AddressPool
    metadata: {name: lan, namespace: metallb-system}
    spec: {protocol: layer2, addresses: [192.0.2.0/28], autoAssign: false}
    ---
    apiVersion: metallb.io/v1beta1
    kind: AddressPool
    metadata: {name: wan, namespace: metallb-system}
    spec: {protocol: bgp, addresses: [198.51.100.0/28], bgpAdvertisements: [{localPref: 100}]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: lan
    spec:
      addresses:
      - 192.0.2.0/28
      autoAssign: false
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: wan
    spec:
      addresses:
      - 198.51.100.0/28
      announce:
      - BGP
      internalTraffic: ServiceProxy
      withdrawWithoutBackends: true
  notes:
  - 'AddressPool/metallb-system/wan: spec.bgpAdvertisements[0].localPref "100" has no equivalent in Fairlead. Set spec.communities of the VIPPool, and configure the routers to set the local preference by community.'
- name: MetalLB ConfigMap
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: config, namespace: metallb-system}
    data:
      config: |
        peers:
        - {my-asn: 64501, peer-asn: 64500, peer-address: 10.0.0.1}
        address-pools:
        - name: default
          protocol: layer2
          addresses: [192.0.2.0/28]
        - name: My Pool
          protocol: bgp
          addresses: [198.51.100.0/28]
          auto-assign: false
          avoid-buggy-ips: true
          bgp-advertisements: [{localpref: 100}]
        bgp-communities: {no-export: "65535:65281"}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: my-pool
    spec:
      addresses:
      - 198.51.100.0/28
      announce:
      - BGP
      autoAssign: false
      avoidBuggyIPs: true
      internalTraffic: ServiceProxy
      withdrawWithoutBackends: true
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: router-1
    spec:
      addresses:
      - 10.0.0.1
      asn: 64500
      localASN: 64501
  notes:
  - 'ConfigMap/metallb-system/config: data.config.address-pools[1].bgp-advertisements[0].localpref "100" has no equivalent in Fairlead. Set spec.communities of the VIPPool, and configure the routers to set the local preference by community.'
  - 'ConfigMap/metallb-system/config: name "My Pool" is not a valid object name. The converted pool is named my-pool. Update the Services that request it by name.'
