- name: PureLB group default is for all Services, other groups are on request
  input: |
    apiVersion: purelb.io/v1
    kind: ServiceGroup
    metadata: {name: default, namespace: purelb}
    spec:
      local:
        v4pool: {subnet: 192.0.2.0/24, pool: 192.0.2.240-192.0.2.250, aggregation: default}
        v6pool: {subnet: "2001:db8::/64", pool: "2001:db8::10-2001:db8::20", aggregation: default}
    ---
    apiVersion: purelb.io/v1
    kind: ServiceGroup
    metadata: {name: edge, namespace: purelb}
    spec:
      local:
        v4pools:
        - {subnet: 198.51.100.0/24, pool: 198.51.100.5/28, aggregation: /24}
        - {subnet: 198.51.100.0/24, pool: 198.51.100.32/28}
        v6pools: [{subnet: "2001:db8:1::/64", pool: "2001:db8:1::/124"}]
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default
    spec:
      addresses:
      - 192.0.2.240-192.0.2.250
      - 2001:db8::10-2001:db8::20
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: edge
    spec:
      addresses:
      - 198.51.100.5-198.51.100.15
      - 198.51.100.32/28
      - 2001:db8:1::/124
      autoAssign: false
      internalTraffic: ServiceProxy
  notes:
  - 'ServiceGroup/purelb/edge: spec.local.v4pools[0].aggregation "/24" has no equivalent: Fairlead binds each VIP as a single address'
  - 'ServiceGroup/purelb/edge: is selected by the annotation purelb.io/service-group: edge: set the annotation on these Services to fairlead.dev/pool: edge'
- name: PureLB fields before dual stack
  input: |
    apiVersion: purelb.io/v1
    kind: ServiceGroup
    metadata: {name: default, namespace: purelb}
    spec: {local: {subnet: 192.0.2.0/24, pool: 192.0.2.0/28, aggregation: default}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
- name: settings without an equivalent
  input: |
    apiVersion: purelb.io/v2
    kind: ServiceGroup
    metadata: {name: routed, namespace: purelb-system}
    spec: {remote: {v4pool: {subnet: 203.0.113.0/24, pool: 203.0.113.0/24}}, namespaces: [shop]}
    ---
    apiVersion: purelb.io/v1
    kind: ServiceGroup
    metadata: {name: box, namespace: purelb}
    spec: {netbox: {url: "https://netbox.example", tenant: t}}
    ---
    apiVersion: purelb.io/v1
    kind: LBNodeAgent
    metadata: {name: default, namespace: purelb}
    spec: {local: {extlbint: kube-lb0, localint: eth1}}
    ---
    apiVersion: purelb.io/v2
    kind: LBNodeAgent
    metadata: {name: other, namespace: purelb}
    spec: {local: {localInterface: default, interfaces: [eth2]}}
    ---
    apiVersion: purelb.io/v1
    kind: ServiceGroup
    metadata: {name: default, namespace: purelb}
    spec: {local: {v4pool: {subnet: 192.0.2.0/24, pool: 192.0.2.0/28}}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: routed
    spec:
      addresses:
      - 203.0.113.0/24
      announce:
      - BGP
      internalTraffic: ServiceProxy
      namespaces:
      - shop
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
  notes:
  - 'ServiceGroup/purelb-system/routed: spec.namespaces "[shop]" does not exclude other namespaces in PureLB: Fairlead uses the pool only for these namespaces; add other namespaces to its spec.namespaces'
  - 'ServiceGroup/purelb-system/routed: spec.remote is announced by a routing program, whose routers the input lacks: the pool gets announce: [BGP]; create a BGPPeer for the routers'
  - 'ServiceGroup/purelb/box: spec.netbox "{url: https://netbox.example, tenant: t}" has no equivalent: NetBox manages its addresses; create a VIPPool with the addresses for this cluster'
  - 'LBNodeAgent/purelb/default: spec.local.localint "eth1" is a setting of pools in Fairlead: add the interfaces to spec.interfaces of the pools, unless the interface with the VIP''s network is right'
  - 'LBNodeAgent/purelb/other: spec.local.interfaces "[eth2]" is a setting of pools in Fairlead: add the interfaces to spec.interfaces of the pools, unless the interface with the VIP''s network is right'
- name: PureLB group with namespaces
  input: |
    apiVersion: purelb.io/v2
    kind: ServiceGroup
    metadata: {name: shop, namespace: purelb}
    spec: {local: {v4pool: {subnet: 192.0.2.0/24, pool: 192.0.2.0/28}}, namespaces: [shop], enforceNamespaces: true}
    ---
    apiVersion: purelb.io/v2
    kind: ServiceGroup
    metadata: {name: blog, namespace: purelb}
    spec: {local: {v4pool: {subnet: 192.0.2.0/24, pool: 192.0.2.16/28}}, namespaces: [blog]}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: shop
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
      namespaces:
      - shop
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: blog
    spec:
      addresses:
      - 192.0.2.16/28
      internalTraffic: ServiceProxy
      namespaces:
      - blog
  notes:
  - 'ServiceGroup/purelb/blog: spec.namespaces "[blog]" does not exclude other namespaces in PureLB: Fairlead uses the pool only for these namespaces; add other namespaces to its spec.namespaces'
- name: the nodes of the agents limit the pools
  input: |
    apiVersion: purelb.io/v2
    kind: ServiceGroup
    metadata: {name: default}
    spec: {local: {v4pools: [{pool: 192.0.2.0/28, aggregation: /32}], multiPool: false}}
    ---
    apiVersion: purelb.io/v2
    kind: LBNodeAgent
    metadata: {name: default}
    spec: {nodeSelector: {matchLabels: {role: edge}}, local: {dummyInterface: kube-lb0, garpConfig: {enabled: false}}}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
      nodeSelector:
        matchLabels:
          role: edge
  notes:
  - 'LBNodeAgent/default: spec.local.garpConfig "{enabled: false}" is not converted: kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec and bgppeers.spec list all settings'
