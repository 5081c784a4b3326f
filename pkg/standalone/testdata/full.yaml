# A file with every kind of entry. Its digest is pinned, so do not edit it.
hosts: ["192.0.2.1,2001:db8::1", "192.0.2.2,2001:db8::2"]
failoverTimeout: 2s
conflictDetection: false
outlierDetection: false
controlPlane: [192.0.2.9]
bgp:
- {name: fabric, addresses: [192.0.2.254], asn: 64512, localASN: 64513, password: secret, bfd: true}
vips:
- name: web
  address: 192.0.2.10/24
  interfaces: [eth0]
  hosts: [192.0.2.2, 192.0.2.1]
  priorities: {192.0.2.1: 150}
  preempt: true
  preemptDelaySeconds: 5
  requireHostChecks: true
  openPorts: true
  hostChecks:
  - {name: script, command: [/bin/true], user: root, weight: -20, hosts: [192.0.2.1], rise: 2, fall: 3}
  - {port: 8080, type: HTTP, path: /ready, intervalSeconds: 2, timeoutSeconds: 1}
  - {interface: eth1}
  notify:
  - {command: [/bin/true, $(STATE)], states: [MASTER], timeoutSeconds: 10}
  - {command: [/bin/true], background: true}
  frontends:
  - port: 80
    scheduler: wrr
    affinitySeconds: 60
    drainSeconds: 20
    sourceRanges: [192.0.2.0/24]
    backends: {addresses: [192.0.2.21, 192.0.2.22], port: 8080, weights: {192.0.2.21: 2}}
    healthCheck: {type: HTTP, path: /healthz, quorum: 2, whenAllFail: Closed}
  - {port: 443, proxyProtocol: V2, backends: {kind: Nodes, port: 8443}}
  - {port: 53, protocol: UDP, forwarding: Direct, backends: {addresses: [192.0.2.23]}}
  - {port: 5000, endPort: 5010, backends: {addresses: [192.0.2.24]}}
- {address: "2001:db8::10", movesWith: 192.0.2.10}
- {address: 203.0.113.10, gateway: 203.0.113.1}
- address: 198.51.100.10
  announce: [BGP]
  bgpPeers: [fabric]
  communities: ["64512:100"]
  aggregate: {ipv4Length: 28}
  withdrawWithoutBackends: true
  frontends: [{port: 80, backends: {addresses: [192.0.2.21]}}]
