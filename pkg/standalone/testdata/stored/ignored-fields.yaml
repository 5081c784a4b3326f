# Commit 0c4756f accepted maxAnnouncers, untrustedTenants and internalTraffic, although they have no effect on a host.
hosts: [192.0.2.1]
vips:
- address: 192.0.2.10
  maxAnnouncers: 1
  untrustedTenants: true
  frontends:
  - {port: 80, internalTraffic: ServiceProxy, backends: {addresses: [192.0.2.20]}}
