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
            lb_algo fair
            lb_kind TUN type gue
            protocol ICMP
            quorum 0
            sorry_server 1.2.3
            lb_alg rr
            real_server 192.0.2.20 80 {
            }
            quorum_down "/bin/mail now"
          raw_check: TCP_CHECK { connect_ip 192.0.2.20 }
  error: |-
    alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: delay_loop: "x" is not possible: write a number from 1 to 3600
    alive.yaml, line 9: instances[0].ipvs.ports[0].virtual_server_config: lb_algo: "fair" is not possible: use one of rr, wrr, lc, wlc, lblc, lblcr, dh, sh, mh, fo, ovf, sed, nq, twos
    alive.yaml, line 10: instances[0].ipvs.ports[0].virtual_server_config: lb_kind: there are no tunnels of type gue: let the backends accept IPIP
    alive.yaml, line 11: instances[0].ipvs.ports[0].virtual_server_config: protocol: "ICMP" is not possible: use one of TCP, UDP, SCTP
    alive.yaml, line 12: instances[0].ipvs.ports[0].virtual_server_config: quorum: "0" is not possible: write a number from 1 to 2147483647
    alive.yaml, line 13: instances[0].ipvs.ports[0].virtual_server_config: sorry_server: a last resort needs an address that all hosts reach: write for example 192.0.2.80 8080
    alive.yaml, line 14: instances[0].ipvs.ports[0].virtual_server_config: lb_alg: the keyword is unknown in this place: did you mean lb_algo?
    alive.yaml, line 15: instances[0].ipvs.ports[0].virtual_server_config: real_server: the block is not used: list the server in ipvs.ips
    alive.yaml, line 17: instances[0].ipvs.ports[0].virtual_server_config: quorum_down: remove it from alive.yaml. In an lb.yaml, too, backends run no commands: if the command moves the VIP, write an entry of hostChecks instead
    alive.yaml, line 18: instances[0].ipvs.ports[0].raw_check: connect_ip: a check connects to the backend itself: let it answer at its own address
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
    alive.yaml, line 10: instances[0].ipvs.ports[0].raw_check: MISC_CHECK: remove it from alive.yaml. In an lb.yaml, too, backends have no such check: write a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC
    alive.yaml, line 13: instances[0].ipvs.ports[0].raw_check: SMTP_CHECK: remove it from alive.yaml. In an lb.yaml, too, backends have no such check: write a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC
    alive.yaml, line 15: instances[0].ipvs.ports[0].raw_check: DNS_CHECK: remove it from alive.yaml. In an lb.yaml, too, backends have no such check: write a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC
    alive.yaml, line 17: instances[0].ipvs.ports[0].raw_check: BFD_CHECK: remove it from alive.yaml. In an lb.yaml, too, backends have no such check: write a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC
    alive.yaml, line 19: instances[0].ipvs.ports[0].raw_check: notify_up: remove it from alive.yaml. In an lb.yaml, too, backends run no commands: if the command moves the VIP, write an entry of hostChecks instead
    alive.yaml, line 20: instances[0].ipvs.ports[0].raw_check: TCP_CHECK: a backend has only one check: remove the others
    alive.yaml, line 26: instances[0].ipvs.ports[0].raw_check: url: the path is missing: add path /
    alive.yaml, line 27: instances[0].ipvs.ports[0].raw_check: digest: remove it from alive.yaml. In an lb.yaml, too, a check compares only the status code and a fixed text: set healthCheck.bodyContains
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
    alive.yaml, line 9: instances[0].ipvs.ports[0].virtual_server_config: a quote has no end: close it in the same line
    alive.yaml, line 11: instances[0].ipvs.ports[0].raw_check: TCP_CHECK: the block has no end: check that the file is complete, and add }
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
  error: |-
    alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: fast: the keyword is unknown in this place: check the braces before it, or remove it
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
  error: |-
    alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: conect_port: the keyword is unknown in this place: did you mean connect_port?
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
  error: |-
    alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: connect_timeout: has a block, but needs only a value: remove the braces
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
  error: |-
    alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: weight: with 0 no server would get connections: write a number from 1 to 65535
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
