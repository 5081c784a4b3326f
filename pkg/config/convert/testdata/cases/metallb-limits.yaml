- name: a pool with a misspelt limit is left out
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: a}
    spec: {addresses: [192.0.2.0/28], serviceAllocation: {namespaceSelectors: [{matchLabel: {team: bank}}]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: b}
    spec: {addresses: [192.0.2.16/28], serviceAlocation: {namespaces: [bank]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: c}
    spec: {addresses: [192.0.2.32/28], autoAsign: false}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: d}
    spec: {addresses: [192.0.2.48/28]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: good}
    spec: {addresses: [192.0.2.64/28], avoidBugyIPs: true}
    ---
    apiVersion: metallb.io/v1beta1
    kind: L2Advertisement
    metadata: {name: d}
    spec: {ipAddressPools: [d], nodeSelector: [{matchLabels: {rack: a}}]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: L2Advertisement
    metadata: {name: rest}
    spec: {ipAddressPools: [a, b, c, good]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: good
    spec:
      addresses:
      - 192.0.2.64/28
      internalTraffic: ServiceProxy
  notes:
  - 'IPAddressPool/a: spec.serviceAllocation.namespaceSelectors[0].matchLabel "{team: bank}" is a restriction that cannot be converted. Pool a is not converted. Did you mean matchLabels?'
  - 'IPAddressPool/b: spec.serviceAlocation "{namespaces: [bank]}" is a restriction that cannot be converted. Pool b is not converted. Did you mean serviceAllocation?'
  - 'IPAddressPool/c: spec.autoAsign "false" is a restriction that cannot be converted. Pool c is not converted. Did you mean autoAssign?'
  - 'L2Advertisement/d: spec.nodeSelector "[{matchLabels: {rack: a}}]" is a restriction that cannot be converted. Pool d is not converted. Did you mean nodeSelectors?'
  - 'IPAddressPool/good: spec.avoidBugyIPs "true" is not converted. Did you mean avoidBuggyIPs?'
- name: Services of an advertisement limit the pool, and localASN is what the router sees
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: edge}
    spec: {addresses: [192.0.2.16/28], serviceAllocation: {serviceSelectors: [{matchLabels: {team: a}}]}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPAdvertisement
    metadata: {name: public}
    spec: {serviceSelectors: [{matchLabels: {public: "true"}}]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: isp}
    spec: {myASN: 64512, localASN: 65010, peerASN: 64513, peerAddress: 192.0.2.1, peerPort: 179, disableMP: false}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 192.0.2.16/28
      announce:
      - BGP
      internalTraffic: ServiceProxy
      serviceSelectors:
      - matchLabels:
          public: "true"
          team: a
      withdrawWithoutBackends: true
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: isp
    spec:
      addresses:
      - 192.0.2.1
      asn: 64513
      localASN: 65010
  notes:
  - 'BGPAdvertisement/public: spec.serviceSelectors "[{matchLabels: {public: true}}]" applies to only some Services, but Fairlead always announces all allocated addresses of a pool. Pool edge therefore allocates addresses only to the selected Services. Create another pool for the other Services.'
- name: routers that must not learn everything
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: edge}
    spec: {addresses: [192.0.2.16/28]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPAdvertisement
    metadata: {name: a}
    spec: {peers: [a, vrf, typo, reserved]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPAdvertisement
    metadata: {name: b}
    spec: {peers: [b], ipAddressPools: [edge], communities: ["70000:1"]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: a}
    spec: {myASN: 64512, peerAddress: 192.0.2.1, dynamicASN: internal, password: hunter2}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: b}
    spec: {myASN: 64512, peerAddress: 192.0.2.2, pasword: hunter2}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: none}
    spec: {myASN: 64512, peerAddress: 192.0.2.3}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: vrf}
    spec: {myASN: 64512, peerAddress: 192.0.2.4, vrf: red, password: hunter2}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: typo}
    spec: {myASN: 64512, peerAddress: 192.0.2.5, nodeSelectors: [{labels: {rack: a}}]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: reserved}
    spec: {myASN: 65535, peerAddress: 192.0.2.6}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 192.0.2.16/28
      announce:
      - BGP
      bgpPeers:
      - a
      - b
      - vrf
      - typo
      - reserved
      internalTraffic: ServiceProxy
      withdrawWithoutBackends: true
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: a
    spec:
      addresses:
      - 192.0.2.1
      asn: 64512
      localASN: 64512
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: b
    spec:
      addresses:
      - 192.0.2.2
      localASN: 64512
  notes:
  - 'BGPAdvertisement/b: spec.communities[0] "70000:1" is not a valid BGP community or the name of a Community in the input. The community is not converted. Use a value such as 64512:100, or add the Community to the input.'
  - 'BGPPeer/a: spec.password is not converted, because Fairlead reads BGP passwords from the Secret fairlead-bgp. Run "kubectl -n fairlead-system create secret generic fairlead-bgp --from-literal=a=PASSWORD", with one --from-literal for each BGPPeer that has a password.'
  - 'BGPPeer/none: this object is not in spec.peers of any BGPAdvertisement, so it does not receive any routes. The BGP peer is not converted.'
  - 'BGPPeer/reserved: spec.myASN "65535" is a reserved ASN (RFC 6793, RFC 7300). The BGP peer is not converted. Correct the value, and convert again.'
  - 'BGPPeer/typo: spec.nodeSelectors[0].labels "{rack: a}" is a restriction that cannot be converted. BGP peer typo is not converted. Correct or remove the field, and convert again.'
  - 'BGPPeer/vrf: spec.vrf "red" has no equivalent in Fairlead. The BGP peer is not converted, because its sessions would run outside the VRF.'
  - 'BGPAdvertisement/a: spec.peers[1] "vrf" is not one of the converted BGP peers. The converted pools still list vrf in spec.bgpPeers. Create that BGPPeer, or remove the name from the pools.'
  - 'BGPAdvertisement/a: spec.peers[2] "typo" is not one of the converted BGP peers. The converted pools still list typo in spec.bgpPeers. Create that BGPPeer, or remove the name from the pools.'
  - 'BGPAdvertisement/a: spec.peers[3] "reserved" is not one of the converted BGP peers. The converted pools still list reserved in spec.bgpPeers. Create that BGPPeer, or remove the name from the pools.'
  - 'BGPPeer/b: spec.pasword "(hidden)" is not converted. Did you mean password?'
- name: routers without an advertisement
  input: |
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: edge}
    spec: {addresses: [192.0.2.16/28]}
    ---
    apiVersion: metallb.io/v1beta1
    kind: BGPPeer
    metadata: {name: tor}
    spec: {myASN: 64512, peerAddress: 192.0.2.1}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 192.0.2.16/28
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: tor
    spec:
      addresses:
      - 192.0.2.1
      localASN: 64512
  notes:
  - 'IPAddressPool/edge: this object has no advertisement in the input, so MetalLB does not announce it. Fairlead will announce it over Layer 2. If you do not want that, change spec.announce or remove the pool.'
- name: all keys and documents of the ConfigMap count
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: config}
    data:
      config: |
        address-pools: [&pool {name: a, protocol: layer2, addresses: [192.0.2.0/28]}]
        ---
        address-pools: [{<<: *pool, name: b, addresses: [192.0.2.16/28]}]
        peers: [{my-asn: 64512, peer-address: 192.0.2.1, hold-time: 30s, peer-port: 1179, password: hunter2}]
      config.old: |
        peers:
        - password: hunter2
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: a
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: b
    spec:
      addresses:
      - 192.0.2.16/28
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: BGPPeer
    metadata:
      name: router-1
    spec:
      addresses:
      - 192.0.2.1
      holdSeconds: 30
      localASN: 64512
  notes:
  - 'ConfigMap/config: data.config[1].peers[0].peer-port "1179" has no equivalent in Fairlead. Fairlead always connects to port 179. Configure the router to listen on that port.'
  - 'ConfigMap/config: data.config[1].peers[0].password is not converted, because Fairlead reads BGP passwords from the Secret fairlead-bgp. Run "kubectl -n fairlead-system create secret generic fairlead-bgp --from-literal=router-1=PASSWORD", with one --from-literal for each BGPPeer that has a password.'
  - 'ConfigMap/config: data.config.old "(hidden)" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
