hosts: ["192.0.2.1,2001:db8::1", "192.0.2.2,2001:db8::2", "192.0.2.3,2001:db8::3"]
controlPlane: [192.0.2.100, 192.0.2.100:4300, "[2001:db8::100]:6443"]
vips:
- address: 192.0.2.101
  name: shop
  interfaces: [eth0]
  frontends:
  - port: 443
    backends: &shop
      addresses: [192.0.2.20, 192.0.2.21]
      port: 8443
      weights: {192.0.2.20: 3}
    healthCheck: {type: HTTPS, path: /healthz, retrySeconds: 1}
    sourceRanges: [198.51.100.0/24]
  - port: 80
    scheduler: rr
    affinitySeconds: 60
    backends: *shop
- address: 2001:db8:0::101
  name: dns
  hosts: ["2001:db8::3", "2001:db8::1"]
  frontends:
  - port: 53
    protocol: UDP
    forwarding: Tunnel
    backends: {addresses: [192.0.2.53]}
    healthCheck: {port: 53}
- address: 192.0.2.102
