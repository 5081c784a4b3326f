- name: no instance
  alive: 'instances:'
  error: 'alive.yaml, line 1: instances: the list is empty. Add at least one VIP'
- name: a wrong type
  alive: 'instances: [{vip: {vip: []}}]'
  error: |-
    alive.yaml, line 1: instances[0].vip.vip: a list has the wrong type. Expected a string
    alive.yaml, line 1: instances[0].vip.peer: the list is empty. Add the address of each host that can hold the VIP
- name: errors of several instances
  alive: |
    instances:
    - vip: {vip: 192.0.2.300, peer: [x], interfaces: eth0}
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs: {ips: [z]}
  error: |-
    alive.yaml, line 2: instances[0].vip.interfaces: unknown field, did you mean interface?
    alive.yaml, line 2: instances[0].vip.vip: "192.0.2.300" is not an IP address. Use an address such as 192.0.2.10 or 2001:db8::10
    alive.yaml, line 2: instances[0].vip.peer[0]: "x" is not an IP address. Use an address such as 192.0.2.10 or 2001:db8::10
    alive.yaml, line 4: instances[1].ipvs: both ipvs.ips and ipvs.ports are required. Add them, or remove the "ipvs" section if the servers run on the host that holds the VIP
    alive.yaml, line 4: instances[1].ipvs.ips[0]: "z" is not an IP address. Use an address such as 192.0.2.10 or 2001:db8::10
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
    alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: delay_loop: "x" is not valid. Use a number from 1 to 3600
    alive.yaml, line 9: instances[0].ipvs.ports[0].virtual_server_config: lb_algo: "fair" is not supported. Use one of rr, wrr, lc, wlc, lblc, lblcr, dh, sh, mh, fo, ovf, sed, nq, twos
    alive.yaml, line 10: instances[0].ipvs.ports[0].virtual_server_config: lb_kind: tunnel type gue is not supported. Configure the backends to accept IPIP
    alive.yaml, line 11: instances[0].ipvs.ports[0].virtual_server_config: protocol: "ICMP" is not supported. Use one of TCP, UDP, SCTP
    alive.yaml, line 12: instances[0].ipvs.ports[0].virtual_server_config: quorum: "0" is not valid. Use a number from 1 to 2147483647
    alive.yaml, line 13: instances[0].ipvs.ports[0].virtual_server_config: sorry_server: the address is invalid or loopback. Use an address that all hosts can reach, such as 192.0.2.80 8080
    alive.yaml, line 14: instances[0].ipvs.ports[0].virtual_server_config: lb_alg: unknown or misplaced keyword, did you mean lb_algo?
    alive.yaml, line 15: instances[0].ipvs.ports[0].virtual_server_config: real_server: this block is not supported in alive.yaml. List the server in ipvs.ips instead
    alive.yaml, line 17: instances[0].ipvs.ports[0].virtual_server_config: quorum_down: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that fairlead-lb does not run commands when a backend changes state. If the command is meant to move the VIP, add an entry to "hostChecks" in lb.yaml instead
    alive.yaml, line 18: instances[0].ipvs.ports[0].raw_check: connect_ip: fairlead-lb always sends health checks to the backend's own address. Make the backend answer them on that address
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
    alive.yaml, line 10: instances[0].ipvs.ports[0].raw_check: MISC_CHECK: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that fairlead-lb does not support this check for backends. Use a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC instead
    alive.yaml, line 13: instances[0].ipvs.ports[0].raw_check: SMTP_CHECK: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that fairlead-lb does not support this check for backends. Use a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC instead
    alive.yaml, line 15: instances[0].ipvs.ports[0].raw_check: DNS_CHECK: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that fairlead-lb does not support this check for backends. Use a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC instead
    alive.yaml, line 17: instances[0].ipvs.ports[0].raw_check: BFD_CHECK: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that fairlead-lb does not support this check for backends. Use a healthCheck of type TCP, UDP, HTTP, HTTPS or GRPC instead
    alive.yaml, line 19: instances[0].ipvs.ports[0].raw_check: notify_up: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that fairlead-lb does not run commands when a backend changes state. If the command is meant to move the VIP, add an entry to "hostChecks" in lb.yaml instead
    alive.yaml, line 20: instances[0].ipvs.ports[0].raw_check: TCP_CHECK: only one health check per backend is supported. Remove the extra checks
    alive.yaml, line 26: instances[0].ipvs.ports[0].raw_check: url: the url block has no path. Add one, such as "path /"
    alive.yaml, line 27: instances[0].ipvs.ports[0].raw_check: digest: this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that health checks can only match the status code and a fixed string. Set healthCheck.bodyContains instead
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
    alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: } has no matching opening brace. Remove it
    alive.yaml, line 9: instances[0].ipvs.ports[0].virtual_server_config: a quote is not closed. Add the closing quote on the same line
    alive.yaml, line 11: instances[0].ipvs.ports[0].raw_check: TCP_CHECK: the block is not closed. Check that the file is complete, and add the missing }
- name: VIP with the address of a host
  alive: 'instances: [{vip: {vip: 192.0.2.1, peer: [192.0.2.1]}}]'
  error: 'alive.yaml, line 1: instances[0].vip.vip: 192.0.2.1 is the address of a host. Choose an unused address for the VIP'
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
  error: 'alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: fast: unknown or misplaced keyword, check the spelling of the keyword and the braces before it, or remove the line'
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
  error: 'alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: conect_port: unknown or misplaced keyword, did you mean connect_port?'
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
  error: 'alive.yaml, line 9: instances[0].ipvs.ports[0].raw_check: connect_timeout: this keyword takes a value, not a block. Remove the braces'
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
  error: 'alive.yaml, line 7: instances[0].ipvs.ports[0].virtual_server_config: lb_kind is commented out, because YAML joined the lines of this value. Use a literal block (|), and put the comment on its own line'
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
  error: 'alive.yaml, line 8: instances[0].ipvs.ports[0].virtual_server_config: weight: with weight 0, no server would receive connections. Use a number from 1 to 65535'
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
  error: 'alive.yaml, line 6: instances[0].ipvs.ports[0].port: required field is missing'
- name: a block ipvs with comments only
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
      ipvs:
      #  ips: []
  error: 'alive.yaml, line 3: instances[0].ipvs: both ipvs.ips and ipvs.ports are required. Add them, or remove the "ipvs" section if the servers run on the host that holds the VIP'
- name: a VIP twice
  alive: |
    instances:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
  error: 'alive.yaml, line 3: instances[1].vip.vip: 192.0.2.118 is already the address of instances[0]. Put all ports of a VIP in one entry'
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
  error: 'alive.yaml, line 4: instances[0].ipvs.ips[0]: 2001:db8::20 has the wrong IP family, because the VIP is an IPv4 address. Remove this backend, or move it to a VIP of its own IP family'
- name: a misspelt field at the top
  alive: |
    Instance:
    - vip: {vip: 192.0.2.118, peer: [192.0.2.1]}
  error: 'alive.yaml, line 1: Instance: unknown field, did you mean instances?'
- name: a file of keepalived
  alive: |
    vrrp_instance VI_1 {
      interface eth0
    }
  error: 'alive.yaml: the file is not an alive.yaml, because it has no "instances" field. fairlead-lb convert reads only alive.yaml and keepalived.conf. For other formats, such as haproxy.cfg, write lb.yaml by hand (see docs/tasks/standalone.md)'
- name: a file of haproxy
  alive: |
    frontend k8s
        bind *:4300
        default_backend masters
  error: 'alive.yaml: the file is not an alive.yaml, because it has no "instances" field. fairlead-lb convert reads only alive.yaml and keepalived.conf. For other formats, such as haproxy.cfg, write lb.yaml by hand (see docs/tasks/standalone.md). fairlead-lb only accepts connections on VIPs. Add "VIP:4300" to the field "controlPlane", and change clients that use localhost:4300 or port 4300 of a node to VIP:4300'
