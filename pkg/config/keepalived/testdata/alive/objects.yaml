Hosts:
- Addresses:
  - 192.0.2.116
  - 2001:db8::192:0:2:116
- Addresses:
  - 192.0.2.75
  - 2001:db8::192:0:2:75
Order:
  192.0.2.118:
  - 192.0.2.116
  - 2001:db8::192:0:2:116
  - 192.0.2.75
  - 2001:db8::192:0:2:75
  2001-0db8-0000-0000-0192-0000-0002-0118:
  - 192.0.2.75
  - 2001:db8::192:0:2:75
  - 192.0.2.116
  - 2001:db8::192:0:2:116
VIPs:
- metadata:
    name: 192.0.2.118
  spec:
    address: 192.0.2.118
    frontends:
    - backends:
        addresses:
        - 192.0.2.192
        - 192.0.2.100
        - 192.0.2.129
        kind: Static
      healthCheck:
        fall: 2
        intervalSeconds: 10
        port: 1936
        quorum: 1
        removeAfterSeconds: 0
        retrySeconds: 1
        rise: 1
        timeoutSeconds: 10
        type: TCP
        whenAllFail: Open
      port: 80
      protocol: TCP
      scheduler: rr
      service:
        name: vip-1
        namespace: lb.yaml
    interfaces:
    - eth0
  status: {}
- metadata:
    name: 2001-0db8-0000-0000-0192-0000-0002-0118
  spec:
    address: 2001:db8::192:0:2:118
    frontends:
    - backends:
        addresses:
        - 2001:db8::192:0:2:192
        - 2001:db8::192:0:2:100
        - 2001:db8::192:0:2:129
        kind: Static
      healthCheck:
        fall: 2
        intervalSeconds: 10
        port: 1936
        quorum: 1
        removeAfterSeconds: 0
        retrySeconds: 1
        rise: 1
        timeoutSeconds: 1
        type: TCP
        whenAllFail: Open
      port: 80
      protocol: TCP
      scheduler: rr
      service:
        name: 2001:db8::192:0:2:118
        namespace: lb.yaml
    interfaces:
    - eth0
  status: {}
