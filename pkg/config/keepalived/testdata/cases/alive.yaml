- name: 'keepalived''s defaults'
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
            TCP_CHECK {
            }
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    # To keep connections open when a VIP moves, use "scheduler: mh" (the default).
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        scheduler: wlc
        backends: {kind: Static, addresses: [192.0.2.20]}
        healthCheck: {type: TCP, intervalSeconds: 60, timeoutSeconds: 5, retrySeconds: 1, rise: 1, fall: 2, removeAfterSeconds: 0}
- name: no check
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            lb_algo mh
            sorry_server 192.0.2.80
          raw_check: |
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        scheduler: mh
        backends: {kind: Static, addresses: [192.0.2.20]}
  notes:
  - 'alive.yaml: sorry_server: ignored because no converted health check uses it'
- name: every setting that has an equivalent
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            delay_loop 2.5          # rounded up
            lvs_sched sh            ! another comment
            lvs_method TUN type ipip
            protocol tcp
            persistence_timeout
            quorum 1
            sorry_server 192.0.2.80 8080
            inhibit_on_failure
            virtualhost "www.example.com"
            connect_timeout 9
          raw_check: |
            SSL_GET
            {
              url { path /healthz
                status_code 200 204-206 }
              connect_port 8443
              connect_timeout 3
              nb_get_retry 3
              delay_before_retry 2
            }
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        scheduler: sh
        affinitySeconds: 360
        forwarding: Tunnel
        backends: {kind: Static, addresses: [192.0.2.20]}
        healthCheck: {type: HTTPS, port: 8443, path: /healthz, host: www.example.com, expectedCodes: ["200", 204-206], intervalSeconds: 3, timeoutSeconds: 3, retrySeconds: 2, rise: 1, fall: 4, removeAfterSeconds: 86400, quorum: 1, lastResort: ['192.0.2.80:8080']}
  notes:
  - 'alive.yaml: delay_loop: 2.5 is rounded up to 3'
- name: settings without effect
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            lb_algo mh
            alpha
            omega
            ops
            hysteresis 1
            quorum 2
            warmup 3
          raw_check: |
            HTTP_GET {
              warmup 5
              url {
                path /
              }
            }
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        scheduler: mh
        backends: {kind: Static, addresses: [192.0.2.20]}
        healthCheck: {type: HTTP, path: /, expectedCodes: [200-299], intervalSeconds: 60, timeoutSeconds: 5, retrySeconds: 3, rise: 1, fall: 2, removeAfterSeconds: 0}
  notes:
  - 'alive.yaml: quorum: the quorum is not converted, because there is no sorry_server. Without one, keepalived also keeps using the remaining servers when the quorum is lost'
  - 'alive.yaml: ops: one-packet scheduling is ignored, because fairlead-lb sends all packets from one client port to the same backend'
  - 'alive.yaml: alpha: ignored because in lb.yaml, healthCheck.whenAllFail controls this behavior. If it is set to Closed, a new backend receives no traffic until its first health check passes'
  - 'alive.yaml: omega: ignored because fairlead-lb has no such setting for health checks'
  - 'alive.yaml: hysteresis: ignored because fairlead-lb has no such setting for health checks'
  - 'alive.yaml: warmup: ignored because fairlead-lb has no such setting for health checks'
- name: a UDP port with a TCP check
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            lb_algo mh
            protocol UDP
          raw_check: |
            TCP_CHECK {
            }
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        protocol: UDP
        scheduler: mh
        backends: {kind: Static, addresses: [192.0.2.20]}
        healthCheck: {type: TCP, port: 80, intervalSeconds: 60, timeoutSeconds: 5, retrySeconds: 1, rise: 1, fall: 2, removeAfterSeconds: 0}
- name: VIPs without ports, and hosts in another order
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, name: the shop, peer: [192.0.2.2, 192.0.2.1]}
    - vip: {vip: 192.0.2.119, peer: [192.0.2.2, 192.0.2.1]}
    - vip: {vip: "2001:db8::9", peer: ["2001:db8::2"]}
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    hosts: [192.0.2.2, 192.0.2.1, '2001:db8::2']
    vips:
    - address: 192.0.2.118
      name: the-shop
      hosts: [192.0.2.2, 192.0.2.1]
    - address: 192.0.2.119
      hosts: [192.0.2.2, 192.0.2.1]
    - address: 2001:db8::9
      hosts: ['2001:db8::2']
  notes:
  - 'alive.yaml, line 2: instances[0].ipvs.ports: the field is not set, so clients can reach every port of the host through 192.0.2.118 and 2 more. To restrict this, list the allowed ports in this field'
- name: a setting that is written twice
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
            TCP_CHECK { connect_port 81 connect_port 1936 }
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    # To keep connections open when a VIP moves, use "scheduler: mh" (the default).
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        scheduler: wlc
        backends: {kind: Static, addresses: [192.0.2.20]}
        healthCheck: {type: TCP, port: 1936, intervalSeconds: 60, timeoutSeconds: 5, retrySeconds: 1, rise: 1, fall: 2, removeAfterSeconds: 0}
  notes:
  - 'alive.yaml: connect_port: ignored because a later line overrides it'
- name: settings behind a check, and without one
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - {port: 80, raw_check: "TCP_CHECK { connect_timeout 3 } connect_timeout 9 retry 4 virtualhost shop"}
        - {port: 81, virtual_server_config: "delay_loop 5 quorum 2"}
  want: |
    # Converted from alive.yaml. Every host needs the same file.
    # To keep connections open when a VIP moves, use "scheduler: mh" (the default).
    hosts: [192.0.2.1]
    vips:
    - address: 192.0.2.118
      frontends:
      - port: 80
        scheduler: wlc
        backends: {kind: Static, addresses: [192.0.2.20]}
        healthCheck: {type: TCP, intervalSeconds: 60, timeoutSeconds: 3, retrySeconds: 1, rise: 1, fall: 5, removeAfterSeconds: 0}
      - port: 81
        scheduler: wlc
        backends: {kind: Static, addresses: [192.0.2.20]}
  notes:
  - 'alive.yaml: virtualhost: ignored because no converted health check uses it'
  - 'alive.yaml: quorum: the quorum is not converted, because this virtual_server has no health check that could be converted'
  - 'alive.yaml: delay_loop: ignored because no converted health check uses it'
