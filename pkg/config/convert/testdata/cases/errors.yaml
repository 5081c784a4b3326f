- name: invalid YAML
  input: 'a: ['
  error: 'read the test: line 1: the file is not valid YAML: did not find expected node content'
- name: a second document that is not YAML
  input: |-
    ---
    ---
    a: [
  error: 'read the test: line 3: the file is not valid YAML: did not find expected node content'
- name: text without an object
  input: just text
  error: 'read the test: line 1: not a Kubernetes object. Expected a YAML mapping with apiVersion and kind'
- name: object without a kind
  input: 'apiVersion: v1'
  error: 'read the test: line 1: not a Kubernetes object, because kind is missing'
- name: an item that is no object
  input: '{kind: List, items: [{kind: A}, 1]}'
  error: 'read the test: line 1: items[1]: not a Kubernetes object. Expected a YAML mapping with apiVersion and kind'
- name: field with the wrong type
  input: '{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan}, spec: {addresses: all}}'
  error: 'read IPAddressPool/lan: spec…'
- name: invalid selector
  input: '{apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: l2}, spec: {nodeSelectors: [{matchExpressions: [{key: a, operator: Near}]}]}}'
  error: 'read L2Advertisement/l2: spec.nodeSelectors[0]: "Near" is not a valid label selector operator'
- name: MetalLB ConfigMap with invalid YAML
  input: '{apiVersion: v1, kind: ConfigMap, metadata: {name: config, namespace: metallb-system}, data: {config: ''a: [''}}'
  error: 'read ConfigMap/metallb-system/config: data.config…'
- name: a field twice
  input: |
    kind: A
    kind: B
  error: 'read the test: line 2: kind: the field is already set on line 1. Remove the duplicate'
