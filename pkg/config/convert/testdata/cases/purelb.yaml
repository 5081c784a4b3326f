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
  - 'ServiceGroup/purelb/edge: spec.local.v4pools[0].aggregation "/24" has no equivalent in Fairlead. Fairlead always adds a VIP as a single address (/32 or /128).'
  - 'ServiceGroup/purelb/edge: this object is requested by Services with the annotation purelb.io/service-group=edge. Add this annotation to those Services: fairlead.dev/pool=edge.'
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
  - 'ServiceGroup/purelb-system/routed: spec.namespaces "[shop]" restricts the pool to these namespaces in Fairlead, whereas PureLB also allows other namespaces to use the pool. If other namespaces use the pool, add them to spec.namespaces of the VIPPool.'
  - 'ServiceGroup/purelb-system/routed: spec.remote is announced by a separate routing daemon, whose BGP peers are not in the input. The converted pool uses BGP. Create a BGPPeer for your routers.'
  - 'ServiceGroup/purelb/box: spec.netbox "{url: https://netbox.example, tenant: t}" has no equivalent in Fairlead. Fairlead cannot get addresses from NetBox. Create a VIPPool with the addresses for this cluster.'
  - 'LBNodeAgent/purelb/default: spec.local.localint "eth1" is configured per pool in Fairlead. By default, Fairlead uses the interface in the VIP''s subnet. To use other interfaces, list them in spec.interfaces of the VIPPools.'
  - 'LBNodeAgent/purelb/other: spec.local.interfaces "[eth2]" is configured per pool in Fairlead. By default, Fairlead uses the interface in the VIP''s subnet. To use other interfaces, list them in spec.interfaces of the VIPPools.'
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
  - 'ServiceGroup/purelb/blog: spec.namespaces "[blog]" restricts the pool to these namespaces in Fairlead, whereas PureLB also allows other namespaces to use the pool. If other namespaces use the pool, add them to spec.namespaces of the VIPPool.'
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
  - 'LBNodeAgent/default: spec.local.garpConfig "{enabled: false}" is not converted. To look for an equivalent setting, run "kubectl explain --api-version=fairlead.dev/v1alpha1 vippools.spec" (or bgppeers.spec).'
