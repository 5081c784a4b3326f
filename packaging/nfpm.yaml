# The deb and the rpm of fairlead-lb. dist.sh sets the variables.
name: fairlead-lb
arch: ${ARCH}
version: ${SEMVER}
section: net
maintainer: The Fairlead project
homepage: https://github.com/fairlead/fairlead
license: Apache-2.0
description: |-
  load balancer with failover of virtual IPs, for hosts without Kubernetes
  fairlead-lb announces addresses by ARP, NDP or BGP, balances their
  connections with IPVS, and checks the health of the backends.
depends: [kmod]
overrides:
  # Host checks that were converted from keepalived.conf run pgrep.
  deb: {depends: [kmod, procps]}
recommends: [ca-certificates]
contents:
  - {src: "${STAGE}/fairlead-lb", dst: /usr/bin/fairlead-lb, expand: true}
  - {dst: /etc/fairlead, type: dir}
  - {src: "${FILES}/fairlead-lb.service", dst: /usr/lib/systemd/system/fairlead-lb.service, expand: true}
  - {src: "${FILES}/fairlead-relay.service", dst: /usr/lib/systemd/system/fairlead-relay.service, expand: true}
  - {src: "${FILES}/fairlead-lb.8.gz", dst: /usr/share/man/man8/fairlead-lb.8.gz, expand: true}
  - {src: "${FILES}/completion.bash", dst: /usr/share/bash-completion/completions/fairlead-lb, expand: true}
  - {src: "${FILES}/completion.fish", dst: /usr/share/fish/vendor_completions.d/fairlead-lb.fish, expand: true}
  - {src: "${FILES}/completion.zsh", dst: /usr/share/zsh/vendor-completions/_fairlead-lb, expand: true, packager: deb}
  - {src: "${FILES}/completion.zsh", dst: /usr/share/zsh/site-functions/_fairlead-lb, expand: true, packager: rpm}
  # An error message names the example, so it is not below /usr/share/doc, which minimal systems leave out.
  - {dst: /usr/share/fairlead-lb, type: dir}
  - {src: packaging/lb.example.yaml, dst: /usr/share/fairlead-lb/lb.example.yaml, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/fairlead-lb, type: dir}
  - {src: "${STAGE}/LICENSE", dst: /usr/share/doc/fairlead-lb/copyright, expand: true}
  - {src: "${STAGE}/licenses", dst: /usr/share/doc/fairlead-lb/licenses, type: tree, expand: true}
scripts:
  postinstall: packaging/postinstall.sh
  preremove: packaging/preremove.sh
  postremove: packaging/postremove.sh
