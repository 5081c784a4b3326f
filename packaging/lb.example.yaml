# An example of /etc/fairlead/lb.yaml, the configuration file of fairlead-lb. Copy it there on every host, replace the
# addresses, and remove the VIP that you do not need. Then run:
#
#   fairlead-lb check
#   systemctl enable --now fairlead-lb
#
# To convert a keepalived.conf instead, see fairlead-lb convert --help.
# All fields: https://github.com/fairlead/fairlead/blob/main/docs/reference/lb-yaml.md

# The address of each host that runs fairlead-lb. The hosts must share a LAN, and UDP port 7476 must be open between them.
hosts: [192.0.2.1, 192.0.2.2]

vips:
# A floating address for a server that runs on the hosts themselves, such as haproxy.
- address: 192.0.2.10
  # Clients reach all ports of the host that holds the VIP, including SSH, unless a firewall closes them.
  openPorts: true
  # The VIP moves to another host if two connections in a row to this port on 127.0.0.1 fail.
  hostChecks:
  - {name: haproxy, port: 443, fall: 2}
  # By default, the VIP uses the interface that is in its subnet. If you list names, each host must have one of them.
  # interfaces: [eth0, ens18]
  # By default, every host may hold the VIP. This field limits the hosts, and lists the preferred one first.
  # hosts: [192.0.2.2, 192.0.2.1]

# An address whose connections are balanced over other servers. Only the listed ports are open.
- address: 192.0.2.11
  frontends:
  - port: 80
    backends: {addresses: [192.0.2.21, 192.0.2.22]}
    # A backend that fails this check gets no new connections.
    healthCheck: {type: TCP}
