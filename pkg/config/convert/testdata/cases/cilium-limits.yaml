- name: a router without advertisements is left out, and the pool excludes what is not announced
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: edge}
    spec: {blocks: [{cidr: 198.51.100.0/26}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPClusterConfig
    metadata: {name: all}
    spec:
      bgpInstances:
      - name: one
        localASN: 64512
        peers:
        - {name: isp, peerASN: 64513, peerAddress: 192.0.2.1, peerConfigRef: {name: isp}}
        - {name: core, peerASN: 64513, peerAddress: 192.0.2.2, peerConfigRef: {name: core}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPPeerConfig
    metadata: {name: isp}
    spec:
      families: [{afi: ipv4, safi: unicast, advertisements: {matchExpressions: [{key: to, operator: In, values: [nothing]}]}}]
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPPeerConfig
    metadata: {name: core}
    spec:
      bfd: {enabled: true, detectionMultiplier: 5}
      transport: {peerPort: 1179, sourceInterface: lo}
      families: [{afi: ipv4, safi: unicast, advertisements: {matchExpressions: [{key: to, operator: In, values: [core]}]}}]
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: core, labels: {to: core}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {matchExpressions: [{key: private, operator: NotIn, values: ["true"]}]}
        attributes: {communities: {standard: ["4259840100"]}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: unused, labels: {to: unused}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.0/26
      announce:
      - BGP
      communities:
      - 65000:100
      internalTraffic: ServiceProxy
      serviceSelectors:
      - matchExpressions:
        - key: private
          operator: NotIn
          values:
          - "true"
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: core
    spec:
      addresses:
      - 192.0.2.2
      asn: 64513
      bfd: true
      gracefulRestart: false
      localASN: 64512
      sourceInterface: lo
  notes:
  - 'CiliumBGPClusterConfig/all: spec.bgpInstances[0].peers[0] "isp" does not receive any Service advertisement, according to spec.families of its CiliumBGPPeerConfig. The BGP peer is not converted.'
  - 'CiliumBGPPeerConfig/core: spec.transport.peerPort "1179" has no equivalent in Fairlead. Fairlead always connects to port 179. Configure the router to listen on that port.'
  - 'CiliumBGPPeerConfig/core: spec.bfd.detectionMultiplier "5" has no equivalent in Fairlead. When spec.bfd of a BGPPeer is true, Fairlead uses an interval of 300 ms and a multiplier of 3. The router can negotiate a longer interval.'
  - 'CiliumBGPAdvertisement/unused: spec.advertisements[0] "{advertisementType: Service, service: {addresses: [LoadBalancerIP]}}" is not sent to any of the converted BGP peers. The advertisement is not converted.'
  - 'CiliumBGPAdvertisement/core: spec.advertisements[0].selector "{matchExpressions: [{key: private, operator: NotIn, values: [true]}]}" applies to only some Services, but Fairlead always announces all allocated addresses of a pool. Pool edge therefore allocates addresses only to the selected Services. Create another pool for the other Services.'
- name: a router that gets a part of the Services or families does not get the pool
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: edge}
    spec: {blocks: [{cidr: 198.51.100.0/26}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: six}
    spec: {blocks: [{cidr: "2001:db8::/120"}]}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPClusterConfig
    metadata: {name: all}
    spec:
      bgpInstances:
      - name: one
        localASN: 64512
        peers:
        - {name: isp, peerASN: 64513, peerAddress: 192.0.2.1, peerConfigRef: {name: isp}}
        - {name: core, peerASN: 64513, peerAddress: 192.0.2.2, peerConfigRef: {name: core}}
        - {name: unknown, peerASN: 64513, peerAddress: 192.0.2.3, peerConfigRef: {name: unknown}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPPeerConfig
    metadata: {name: isp}
    spec:
      families: [{afi: ipv4, safi: unicast, advertisements: {matchExpressions: [{key: to, operator: In, values: [public]}]}}]
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPPeerConfig
    metadata: {name: core}
    spec:
      families: [{afi: ipv4, safi: unicast, advertisements: {matchExpressions: [{key: to, operator: In, values: [all]}]}}]
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: public, labels: {to: public}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {matchLabels: {public: "true"}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: all, labels: {to: all}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.0/26
      announce:
      - BGP
      bgpPeers:
      - core
      - unknown
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: six
    spec:
      addresses:
      - 2001:db8::/120
      announce:
      - BGP
      bgpPeers:
      - unknown
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: isp
    spec:
      addresses:
      - 192.0.2.1
      asn: 64513
      localASN: 64512
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: core
    spec:
      addresses:
      - 192.0.2.2
      asn: 64513
      localASN: 64512
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: unknown
    spec:
      addresses:
      - 192.0.2.3
      asn: 64513
      localASN: 64512
  notes:
  - 'CiliumBGPClusterConfig/all: spec.bgpInstances[0].peers[2].peerConfigRef.name "unknown" is not in the input, so this BGP peer will receive the routes of all pools. Add the CiliumBGPPeerConfig to the input, and convert again.'
  - 'CiliumLoadBalancerIPPool/edge: this object is advertised to BGP peer isp for only some Services, nodes or aggregation lengths. That peer will not receive any routes of pool edge. Create another pool that lists the peer in spec.bgpPeers.'
- name: defaults of the API server have no note
  input: |
    apiVersion: cilium.io/v2
    kind: CiliumLoadBalancerIPPool
    metadata: {name: edge}
    spec: {blocks: [{cidr: 198.51.100.0/26}], disabled: false}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPClusterConfig
    metadata: {name: all}
    spec:
      bgpInstances:
      - name: one
        localASN: 64512
        peers:
        - {name: tor, peerASN: 64513, peerAddress: 192.0.2.1, peerConfigRef: {name: tor, group: cilium.io, kind: CiliumBGPPeerConfig}}
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPPeerConfig
    metadata: {name: tor}
    spec:
      ebgpMultihop: 1
      gracefulRestart: {enabled: false, restartTimeSeconds: 120}
      timers: {connectRetryTimeSeconds: 120, holdTimeSeconds: 90, keepAliveTimeSeconds: 30}
      transport: {peerPort: 179}
      families: [{afi: ipv4, safi: unicast, advertisements: {matchExpressions: [{key: to, operator: In, values: [all]}]}}]
    ---
    apiVersion: cilium.io/v2
    kind: CiliumBGPAdvertisement
    metadata: {name: all, labels: {to: all}}
    spec:
      advertisements:
      - advertisementType: Service
        service: {addresses: [LoadBalancerIP]}
        selector: {matchExpressions: [{key: somekey, operator: NotIn, values: [never-used-value]}]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.0/26
      announce:
      - BGP
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: tor
    spec:
      addresses:
      - 192.0.2.1
      asn: 64513
      gracefulRestart: false
      holdSeconds: 90
      localASN: 64512
