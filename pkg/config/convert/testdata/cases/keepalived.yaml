- name: address map gets the name that the controller reads
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: vip-configmap, namespace: default}
    data:
      10.4.0.50: default/echoheaders
      10.4.0.51: default/web:NAT
      10.4.0.52: ""
      2001-0db8-0000-0000-0000-0000-0000-0010: "default/web,default/dns"
  want: |
    apiVersion: v1
    data:
      10.4.0.50: default/echoheaders
      10.4.0.51: default/web:NAT
      10.4.0.52: ""
      2001-0db8-0000-0000-0000-0000-0000-0010: |-
        default/web
        default/dns
    kind: ConfigMap
    metadata:
      name: fairlead-vips
      namespace: fairlead-system
  notes:
  - 'ConfigMap/default/vip-configmap: data.10.4.0.52 names no Service, so all ports of the address are open to programs of the nodes: remove the key, unless such programs use the address'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip sends a client to the same pod for 1800 s (persistence_timeout), and Fairlead does not: set sessionAffinity: ClientIP in Services that need it'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip uses the scheduler wlc, and Fairlead mh: to keep wlc, set spec.scheduler of the VIPPool, but connections then end when a VIP moves'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip checks pods by TCP (TCP_CHECK), and Fairlead trusts the readiness that Kubernetes reports: to check pods as well, set spec.healthCheck of the VIPPool'
- name: note for forwarding methods DR and PROXY
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: vip-configmap, namespace: default}
    data:
      10.4.0.50: default/echoheaders:DR
      10.4.0.51: |
        default/web:PROXY
        default/dns
  want: |
    apiVersion: v1
    data:
      10.4.0.50: default/echoheaders:DR
      10.4.0.51: |-
        default/web:PROXY
        default/dns
    kind: ConfigMap
    metadata:
      name: fairlead-vips
      namespace: fairlead-system
  notes:
  - 'ConfigMap/default/vip-configmap: data.10.4.0.50 "default/echoheaders:DR" requests DR: used for pods on the host network that listen on the Service port; other pods use NAT'
  - 'ConfigMap/default/vip-configmap: data.10.4.0.51 "default/web:PROXY" requests the PROXY protocol, which needs the relay: add it by kubectl apply -k manifests/relay, or by relay.enabled=true in the values of the chart'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip sends a client to the same pod for 1800 s (persistence_timeout), and Fairlead does not: set sessionAffinity: ClientIP in Services that need it'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip uses the scheduler wlc, and Fairlead mh: to keep wlc, set spec.scheduler of the VIPPool, but connections then end when a VIP moves'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip checks pods by TCP (TCP_CHECK), and Fairlead trusts the readiness that Kubernetes reports: to check pods as well, set spec.healthCheck of the VIPPool'
- name: several keys with the same address
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: vip-configmap, namespace: default}
    data:
      1-10.4.0.50: default/web
      2-10.4.0.50: default/dns
      10.4.0.50: default/web
      10.4.0.51@eth1: default/web
      "2001:db8::10": default/web
  want: |
    apiVersion: v1
    data:
      10.4.0.50: |-
        default/web
        default/dns
      10.4.0.51: default/web
      2001-0db8-0000-0000-0000-0000-0000-0010: default/web
    kind: ConfigMap
    metadata:
      name: fairlead-vips
      namespace: fairlead-system
  notes:
  - 'ConfigMap/default/vip-configmap: data.10.4.0.51@eth1 "eth1" names an interface, but Fairlead sets interfaces per pool: add it to spec.interfaces of the pool with the address'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip sends a client to the same pod for 1800 s (persistence_timeout), and Fairlead does not: set sessionAffinity: ClientIP in Services that need it'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip uses the scheduler wlc, and Fairlead mh: to keep wlc, set spec.scheduler of the VIPPool, but connections then end when a VIP moves'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip checks pods by TCP (TCP_CHECK), and Fairlead trusts the readiness that Kubernetes reports: to check pods as well, set spec.healthCheck of the VIPPool'
- name: invalid lines are left out
  input: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: vip-configmap, namespace: default}
    data:
      10.4.0.50: "web,default/web:TUN,a/b/c,default/web"
      10.4.0.51: nonsense
      note: "not an address"
  want: |
    apiVersion: v1
    data:
      10.4.0.50: default/web
    kind: ConfigMap
    metadata:
      name: fairlead-vips
      namespace: fairlead-system
  notes:
  - 'ConfigMap/default/vip-configmap: data.10.4.0.50 "web" does not name a Service: the line is left out; write namespace/service, or namespace/service:NAT'
  - 'ConfigMap/default/vip-configmap: data.10.4.0.50 "default/web:TUN" has the unknown method "TUN": the line is left out; write namespace/service, or namespace/service:NAT'
  - 'ConfigMap/default/vip-configmap: data.10.4.0.50 "a/b/c" does not name a Service: the line is left out; write namespace/service, or namespace/service:NAT'
  - 'ConfigMap/default/vip-configmap: data.10.4.0.51 "nonsense" does not name a Service: the line is left out; write namespace/service, or namespace/service:NAT'
  - 'ConfigMap/default/vip-configmap: data.note "not an address" is not an address: the entry is left out; write IPv4 (192.0.2.10), or IPv6 with - instead of :'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip sends a client to the same pod for 1800 s (persistence_timeout), and Fairlead does not: set sessionAffinity: ClientIP in Services that need it'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip uses the scheduler wlc, and Fairlead mh: to keep wlc, set spec.scheduler of the VIPPool, but connections then end when a VIP moves'
  - 'ConfigMap/fairlead-system/fairlead-vips: kube-keepalived-vip checks pods by TCP (TCP_CHECK), and Fairlead trusts the readiness that Kubernetes reports: to check pods as well, set spec.healthCheck of the VIPPool'
