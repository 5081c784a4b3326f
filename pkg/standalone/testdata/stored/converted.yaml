# Converted from alive.yaml. Every host needs the same file.
# With "scheduler: mh", the default, connections survive when a VIP moves.
hosts: ['192.0.2.116,2001:db8::192:0:2:116', '192.0.2.75,2001:db8::192:0:2:75']
vips:
- address: 192.0.2.118
  name: vip-1
  interfaces: [eth0]
  frontends:
  - port: 80
    scheduler: rr
    backends: {kind: Static, addresses: [192.0.2.192, 192.0.2.100, 192.0.2.129]}
    healthCheck: {type: TCP, port: 1936, intervalSeconds: 10, timeoutSeconds: 10, retrySeconds: 1, rise: 1, fall: 2, removeAfterSeconds: 0}
- address: 2001:db8::192:0:2:118
  interfaces: [eth0]
  frontends:
  - port: 80
    scheduler: rr
    backends: {kind: Static, addresses: ['2001:db8::192:0:2:192', '2001:db8::192:0:2:100', '2001:db8::192:0:2:129']}
    healthCheck: {type: TCP, port: 1936, intervalSeconds: 10, timeoutSeconds: 1, retrySeconds: 1, rise: 1, fall: 2, removeAfterSeconds: 0}
