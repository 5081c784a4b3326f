- name: no instance
  alive: 'instances:'
  error: 'alive.yaml, line 1: instances: the list is empty: add a VIP'
- name: a wrong type
  alive: 'instances: [{vip: {vip: []}}]'
  error: |-
    alive.yaml, line 1: instances[0].vip.vip: a list has the wrong type: write a text
    alive.yaml, line 1: instances[0].vip.peer: the list is empty: write the addresses of all hosts that may hold the VIP
- name: errors of several instances
  alive: |
    instances:
    - vip: {vip: 192.0.2.300, peer: [x], interfaces: eth0}
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs: {ips: [z]}
  error: |-
    alive.yaml, line 2: instances[0].vip.interfaces: the field is unknown: did you mean interface?
    alive.yaml, line 2: instances[0].vip.vip: "192.0.2.300" is not an IP address: write for example 192.0.2.10 or 2001:db8::10
    alive.yaml, line 2: instances[0].vip.peer[0]: "x" is not an IP address: write for example 192.0.2.10 or 2001:db8::10
    alive.yaml, line 4: instances[1].ipvs: ips or ports are missing: add them, or remove ipvs if servers of the host itself use the VIP
    alive.yaml, line 4: instances[1].ipvs.ips[0]: "z" is not an IP address: write for example 192.0.2.10 or 2001:db8::10
- name: wrong values of a virtual server
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            delay_loop x
            lb_algo twos
            lb_kind TUN type gue
            protocol ICMP
            quorum 0
            sorry_server 1.2.3
            lb_alg rr
            real_server 192.0.2.20 80 {
            }
            quorum_down "/bin/mail now"
          raw_check: |
  error: |-
    alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: delay_loop has the value "x": write a number from 1 to 3600
    alive.yaml, line 9: instances[0].ipvs.ports[0].virtual_server_config: lb_algo has the value "twos": use rr, wrr, lc, wlc, sh or mh
    alive.yaml, line 10: instances[0].ipvs.ports[0].virtual_server_config: lb_kind has the value "TUN type gue": use NAT, DR or TUN
    alive.yaml, line 11: instances[0].ipvs.ports[0].virtual_server_config: protocol has the value "ICMP": use TCP, UDP or SCTP
    alive.yaml, line 12: instances[0].ipvs.ports[0].virtual_server_config: quorum has the value "0": write a number from 1 to 1000
    alive.yaml, line 13: instances[0].ipvs.ports[0].virtual_server_config: sorry_server has the value "1.2.3": write an address and a port
    alive.yaml, line 14: instances[0].ipvs.ports[0].virtual_server_config: lb_alg is unknown here: did you mean lb_algo?
    alive.yaml, line 15: instances[0].ipvs.ports[0].virtual_server_config: real_server is not used: list the server in ipvs.ips
    alive.yaml, line 17: instances[0].ipvs.ports[0].virtual_server_config: quorum_down runs a program, which Fairlead does not: remove it
- name: checks without an equivalent
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
            # The program answers slowly.
            MISC_CHECK {
              misc_path /bin/check
            }
            SMTP_CHECK {
            }
            DNS_CHECK {
            }
            BFD_CHECK {
            }
            notify_up /bin/up
            TCP_CHECK {
              connect_ip 192.0.2.20
              bindto 192.0.2.1
              connect_prt 80
            }
            HTTP_GET {
              url {
                digest 9b3a0c85a887a256d6939da88aabd8cd
              }
            }
  error: |-
    alive.yaml, line 10: instances[0].ipvs.ports[0].raw_check: MISC_CHECK runs a program, which Fairlead does not: use HTTP_GET or TCP_CHECK
    alive.yaml, line 13: instances[0].ipvs.ports[0].raw_check: SMTP_CHECK is not available: use TCP_CHECK
    alive.yaml, line 15: instances[0].ipvs.ports[0].raw_check: DNS_CHECK is not available: use UDP_CHECK
    alive.yaml, line 17: instances[0].ipvs.ports[0].raw_check: BFD_CHECK is not available: use HTTP_GET or TCP_CHECK
    alive.yaml, line 19: instances[0].ipvs.ports[0].raw_check: notify_up runs a program, which Fairlead does not: remove it
    alive.yaml, line 21: instances[0].ipvs.ports[0].raw_check: connect_ip is not available: a check connects to the backend itself, remove it
    alive.yaml, line 22: instances[0].ipvs.ports[0].raw_check: bindto is not available: the system chooses the source address, remove it
    alive.yaml, line 23: instances[0].ipvs.ports[0].raw_check: connect_prt is unknown here: did you mean connect_port?
    alive.yaml, line 25: instances[0].ipvs.ports[0].raw_check: HTTP_GET is a second check of the port, but Fairlead makes one: remove it
    alive.yaml, line 27: instances[0].ipvs.ports[0].raw_check: digest is not available: use status_code, or write lb.yaml with bodyContains
    alive.yaml, line 25: instances[0].ipvs.ports[0].raw_check: HTTP_GET has no url with a path: add url { path / }
- name: misplaced braces
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            }
            protocol "TCP
          raw_check: |
            TCP_CHECK {
              retry 1
  error: |-
    alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: } ends no block: remove it
    alive.yaml, line 9: instances[0].ipvs.ports[0].virtual_server_config: a quote has no end: add " in the same line
    alive.yaml, line 11: instances[0].ipvs.ports[0].raw_check: the block of TCP_CHECK has no end: add }
- name: VIP with the address of a host
  alive: 'instances: [{vip: {vip: 192.0.2.1, peer: [192.0.2.1]}}]'
  error: 'alive.yaml, line 1: instances[0].vip.vip: 192.0.2.1 is the address of a host: choose an address that no machine has'
- name: another word behind a value
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
            TCP_CHECK { connect_port 1936 fast }
  error: 'alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: fast is unknown here: use one of connect_port, url, delay_loop, connect_timeout, retry, delay_before_retry, virtualhost, inhibit_on_failure'
- name: a misspelt word in a line
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
            TCP_CHECK { connect_timeout 10 conect_port 1936 }
  error: 'alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: conect_port is unknown here: did you mean connect_port?'
- name: braces behind a value
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
            connect_timeout 10 { retry 1 }
  error: 'alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: connect_timeout has a block, but needs a value: remove the braces'
- name: a comment that YAML makes longer
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: "lb_algo rr # fast
            lb_kind DR"
          raw_check: |
  error: 'alive.yaml, line 7: instances[0].ipvs.ports[0].virtual_server_config: lb_kind is in a comment, which ends with the text: write the text as a block (|), with the comment in a line of its own'
- name: servers without a weight
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port: 80
          virtual_server_config: |
            weight 0
          raw_check: |
  error: 'alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: weight has the value "0": write a number from 1 to 65535'
- name: a port without a number
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: [192.0.2.20]
        ports:
        - port:
          virtual_server_config: |
          raw_check: |
  error: 'alive.yaml, line 6: instances[0].ipvs.ports[0].port: the field is missing: add it'
- name: a block ipvs with comments only
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
      #  ips: []
  error: 'alive.yaml, line 3: instances[0].ipvs: ips or ports are missing: add them, or remove ipvs if servers of the host itself use the VIP'
- name: a VIP twice
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
  error: 'alive.yaml, line 3: instances[1].vip.vip: 192.0.2.118 is also the address of instances[0]: write all its ports in one entry'
- name: a backend of the other family
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
        ips: ['2001:db8::20']
        ports:
        - port: 80
          virtual_server_config: |
          raw_check: |
  error: 'alive.yaml, line 4: instances[0].ipvs.ips[0]: 2001:db8::20 is not of the VIP''s family, IPv4: remove it, or write another VIP for it'
- name: a misspelt field at the top
  alive: |
    Instance:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
  error: 'alive.yaml, line 1: Instance: the field is unknown: did you mean instances?'
- name: a file of keepalived
  alive: |
    vrrp_instance VI_1 {
      interface eth0
    }
  error: 'alive.yaml: the file is no alive.yaml, which is YAML with the field instances, a list of VIPs. fairlead-lb convert also reads a keepalived.conf. For another file, such as haproxy.cfg, write an lb.yaml yourself (see docs/tasks/standalone.md)'
- name: a file of haproxy
  alive: |
    frontend k8s
        bind *:4300
        default_backend masters
  error: 'alive.yaml: the file is no alive.yaml, which is YAML with the field instances, a list of VIPs. fairlead-lb convert also reads a keepalived.conf. For another file, such as haproxy.cfg, write an lb.yaml yourself (see docs/tasks/standalone.md). fairlead-lb answers on VIPs only: add "VIP:4300" to controlPlane, and write VIP:4300 where clients use localhost:4300 or port 4300 of a node'
