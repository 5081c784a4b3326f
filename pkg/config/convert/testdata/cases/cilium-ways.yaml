- name: each pool gets the way of its Services
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: blue}
    spec: {blocks: [{cidr: 198.51.100.0/28}], serviceSelector: {matchLabels: {color: blue}}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: red}
    spec: {blocks: [{cidr: 198.51.100.16/28}], serviceSelector: {matchLabels: {color: red}}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumL2AnnouncementPolicy
    metadata: {name: red}
    spec: {loadBalancerIPs: true, externalIPs: true, serviceSelector: {matchLabels: {color: red}}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: blue, labels: {to: blue}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {matchLabels: {color: blue}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: blue
    spec:
      addresses:
      - 198.51.100.0/28
      announce:
      - BGP
      internalTraffic: ServiceProxy
      serviceSelectors:
      - matchLabels:
          color: blue
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: red
    spec:
      addresses:
      - 198.51.100.16/28
      internalTraffic: ServiceProxy
      serviceSelectors:
      - matchLabels:
          color: red
  notes:
  - 'CiliumL2AnnouncementPolicy/red: spec.externalIPs "true" has no equivalent in Fairlead. Fairlead does not announce spec.externalIPs of Services. To keep such an address, add it to a VIPPool, change the Service''s type to LoadBalancer, and request the address with the annotation fairlead.dev/addresses. Then remove it from spec.externalIPs.'
- name: an exception of one way applies to both
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: edge}
    spec: {blocks: [{cidr: 198.51.100.0/26}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumL2AnnouncementPolicy
    metadata: {name: lan}
    spec: {loadBalancerIPs: true, nodeSelector: {matchLabels: {edge: "yes"}}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPClusterConfig
    metadata: {name: all}
    spec:
      bgpInstances:
      - name: one
        localASN: 64512
        peers:
        - {name: tor, peerASN: 64513, peerAddress: 192.0.2.1, peerConfigRef: {name: tor}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPPeerConfig
    metadata: {name: tor}
    spec:
      families: [{afi: ipv4, safi: unicast, advertisements: {matchExpressions: [{key: to, operator: In, values: [all]}]}}]
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: all, labels: {to: all}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {matchExpressions: [{key: io.kubernetes.service.namespace, operator: NotIn, values: [bank]}]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.0/26
      announce:
      - LAN
      - BGP
      internalTraffic: ServiceProxy
      namespaceSelectors:
      - matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
          - bank
      nodeSelector:
        matchLabels:
          edge: "yes"
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: tor
    spec:
      addresses:
      - 192.0.2.1
      asn: 64513
      localASN: 64512
  notes:
  - 'CiliumBGPAdvertisement/all: spec.advertisements[0].selector "{matchExpressions: [{key: io.kubernetes.service.namespace, operator: NotIn, valu…" applies to only some Services, but Fairlead always announces all allocated addresses of a pool. Pool edge therefore allocates addresses only to the selected Services. Create another pool for the other Services.'
  - 'VIPPool/edge: spec.nodeSelector was copied from a CiliumL2AnnouncementPolicy, but in Fairlead it also limits which nodes announce over BGP. Remove the selector if every node with a BGP session should announce the pool.'
- name: other Services by BGP than on the LAN
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: edge}
    spec: {blocks: [{cidr: 198.51.100.0/26}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumL2AnnouncementPolicy
    metadata: {name: lan}
    spec: {loadBalancerIPs: true}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: public, labels: {to: public}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {matchLabels: {public: "true"}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.0/26
      internalTraffic: ServiceProxy
  notes:
  - 'CiliumLoadBalancerIPPool/edge: this object advertises different Services over BGP and over Layer 2. The converted pool uses only Layer 2. Create another pool for BGP.'
- name: objects that announce nothing
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: edge}
    spec: {blocks: [{cidr: 198.51.100.0/26}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumL2AnnouncementPolicy
    metadata: {name: off}
    spec: {interfaces: [eth0]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: none}
    spec: {advertisements: [{advertisementType: Service, service: {addresses: [ClusterIP, LoadBalancerIP]}}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPNodeConfigOverride
    metadata: {name: n1}
    spec: {bgpInstances: [{name: one, routerID: 192.0.2.9}]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.0/26
      internalTraffic: ServiceProxy
  notes:
  - 'CiliumL2AnnouncementPolicy/off: spec "{interfaces: [eth0]}" does not announce LoadBalancer IPs, because loadBalancerIPs is not true. The policy is not converted.'
  - 'CiliumBGPAdvertisement/none: spec.advertisements[0].service.addresses[0] "ClusterIP" has no equivalent in Fairlead. Fairlead announces only the addresses of its pools.'
  - 'CiliumBGPAdvertisement/none: spec.advertisements[0].selector is not set, so Cilium does not advertise any Service. The advertisement is not converted.'
  - 'CiliumBGPNodeConfigOverride/n1: spec.bgpInstances[0].routerID "192.0.2.9" has no equivalent in Fairlead. Each node chooses its own BGP router ID.'
  - 'CiliumLoadBalancerIPPool/edge: this object is not announced by any advertisement or policy in the input. The converted pool uses Layer 2. To keep your current behavior, add your CiliumBGPAdvertisements and CiliumL2AnnouncementPolicies to the input, and convert again.'
