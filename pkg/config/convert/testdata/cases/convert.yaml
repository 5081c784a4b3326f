- name: several load balancers with the same pool name
  input: |
    apiVersion: purelb.io/v1
    kind: ServiceGroup
    metadata: {name: default, namespace: purelb}
    spec: {local: {v4pool: {subnet: 192.0.2.0/24, pool: 192.0.2.0/28}}}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: default, namespace: metallb-system}
    spec: {addresses: [192.0.2.16/28]}
    ---
    apiVersion: inwinstack.com/v1
    kind: Pool
    metadata: {name: default}
    spec: {addresses: [192.0.2.32/28], assignToNamespace: true}
    ---
    apiVersion: inwinstack.com/v1
    kind: IP
    metadata: {name: web, namespace: shop}
    spec: {poolName: default}
  want: |
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default
    spec:
      addresses:
      - 192.0.2.16/28
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default-purelb
    spec:
      addresses:
      - 192.0.2.0/28
      internalTraffic: ServiceProxy
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIPPool
    metadata:
      name: default-inwinstack
    spec:
      addresses:
      - 192.0.2.32/28
    ---
    apiVersion: fairlead.dev/v1alpha1
    kind: VIP
    metadata:
      name: web
    spec:
      pool: default-inwinstack
  notes:
  - 'ServiceGroup/purelb/default: name "default" is already used by another object. The converted pool is named default-purelb. Update the Services that request it by name.'
  - 'Pool/default: name "default" is already used by another object. The converted pool is named default-inwinstack. Update the Services that request it by name.'
- name: lists with and without item kinds, and duplicate objects
  input: |
    apiVersion: v1
    kind: List
    items:
    - {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: a, namespace: m}, spec: {addresses: [192.0.2.0/28]}}
    - {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: a, namespace: m}, spec: {addresses: [192.0.2.0/28]}}
    - {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: a, namespace: m}, spec: {addresses: [192.0.2.16/28]}}
    ---
    {"apiVersion": "metallb.io/v1beta1", "kind": "IPAddressPoolList", "items": [
      {"metadata": {"name": "b"}, "spec": {"addresses": ["192.0.2.32/28"]}}]}
    ---
    # nothing
    ---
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
      - 192.0.2.32/28
      internalTraffic: ServiceProxy
  notes:
  - 'IPAddressPool/m/a: this object appears twice in the input. Only the first copy is converted. Remove the duplicate.'
- name: one note for each unsupported kind
  input: |
    apiVersion: v1
    kind: Service
    metadata: {name: a}
    ---
    apiVersion: v1
    kind: Service
    metadata: {name: b}
    ---
    apiVersion: example.com/v1
    kind: IPAddressPool
    metadata: {name: c}
    ---
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: kube-root-ca.crt}
    data: {ca.crt: text}
    ---
    apiVersion: metallb.io/v1beta1
    kind: IPAddressPool
    metadata: {name: lan}
    spec: {addresses: [192.0.2.0/28]}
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
  - objects of kind ConfigMap are not converted (kube-root-ca.crt).
  - objects of kind IPAddressPool are not converted (c).
  - objects of kind Service are not converted (a, b).
- name: a stream of JSON, and a list without a kind
  input: |
    {"apiVersion":"metallb.io/v1beta1","kind":"IPAddressPool","metadata":{"name":"a"},"spec":{"addresses":["192.0.2.0/28"]}}
    [{"apiVersion":"metallb.io/v1beta1","kind":"IPAddressPool","metadata":{"name":"b"},"spec":{"addresses":["192.0.2.16/28"]}}]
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
