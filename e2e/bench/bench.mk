# The benchmarks. The Makefile includes this file, so run its targets in the root of the repository.

# A pattern that selects benchmarks.
BENCH ?= .
# How many rounds the data plane's measurements have. 1 shows that all of them run.
ROUNDS ?= 24
# In this lab the product has a node beside each of its rivals.
bench_datapath = FAIRLEAD_E2E=1 FAIRLEAD_ROUNDS=$(ROUNDS) $(GO) test -count=1 -timeout 60m -run '^$$' -benchtime 1x \
  -exec "$(CURDIR)/bin/lab run --nodes 7 --kube-proxy iptables,iptables,nftables --manifests $(CURDIR)/$(1) --" \
  -bench 'Datapath/$(BENCH)' ./e2e/bench
bench_packets = FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 30m -run '^$$' -benchtime 1x \
  -exec "$(CURDIR)/bin/lab run --nodes 5 --manifests $(CURDIR)/$(1) --" -bench 'Packets|Downloads' ./e2e/bench
# How often each fault strikes in make bench-failover and make bench-many, and with how many VIPs there.
# NODES=3 measures the speakers alone, without other load balancers.
RUNS ?= 20
VIPS ?= 500
bench_failover = FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 240m -run '^$$' -benchtime 1x \
  -exec "$(CURDIR)/bin/lab run --nodes $(1) --kube-proxy none --manifests $(CURDIR)/$(MANIFESTS) --" -bench $(2) ./e2e/bench
bench_bgp = FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 30m -exec "$(CURDIR)/bin/lab run --nodes 4 --" -run '^$$' \
  -benchtime 1x -bench Routed ./e2e/bench
# How many Services make bench-scale makes.
SCALE ?= 10000

# All that docs/performance.md tells but for the API server's load, in an hour to an hour and a half: the packages 8 minutes, those that
# need a kernel 20, the data plane 20 in host placement and 15 in isolated, failover 10, a Service's first answer 5.
.PHONY: bench
bench: setup
	$(GO) test -timeout 30m -run '^$$' -bench '$(BENCH)' -benchmem ./pkg/...
	FAIRLEAD_KERNEL_TESTS=1 $(GO) test -count=1 -timeout 60m -p 1 -exec "$(CURDIR)/bin/lab vm --" -run '^$$' -bench '^BenchmarkKernel' -benchmem $(KERNEL_PACKAGES)
	$(call bench_packets,manifests)
	$(call bench_datapath,manifests)
	$(call bench_datapath,manifests/isolated)
	FAIRLEAD_RUNS=2 $(call bench_failover,7,'Failover$$')
	$(bench_bgp)
	FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 60m -exec "$(CURDIR)/bin/lab run --nodes 3 --" \
	  -run '^$$' -bench '$(BENCH)' -benchtime 1x ./e2e/bench

# Of these only the data plane's, side by side; MANIFESTS=manifests/isolated for the other placement, BENCH=duel ROUNDS=100 for
# masquerading beside keepalived alone, in 300 rounds.
.PHONY: bench-datapath
bench-datapath: bench-packets
	$(call bench_datapath,$(MANIFESTS))

# Of the data plane only the kernel's time for new and established connections, on the whole way and on the holder alone,
# beside kube-proxy and beside a node without Fairlead. Also downloads through limited links, beside ServiceProxy.
# MANIFESTS=e2e/bench/no-policy-loop shows what the loop for NetworkPolicies costs.
.PHONY: bench-packets
bench-packets: bench-limit
	$(call bench_packets,$(MANIFESTS))

# Of these only Masquerade on a holder with a backend pod: this tree, the last release and kube-proxy, each beside IPVS with one SNAT rule.
# The rows to-release compare this tree directly with the release.
.PHONY: bench-limit
bench-limit: setup
	release=$$(e2e/release.sh $(lastword $(RELEASE))) && FAIRLEAD_E2E=1 FAIRLEAD_UPGRADE=1 $(GO) test -count=1 -timeout 30m \
	  -exec "$(CURDIR)/bin/lab run --nodes 5 --release $$release --" -run '^$$' -bench Limit -benchtime 1x ./e2e/bench

# New connections beside kube-proxy's default mode, with each number of Services in SIZES.
SIZES ?= 100 500 1000 5000
.PHONY: bench-iptables
bench-iptables: setup
	FAIRLEAD_E2E=1 FAIRLEAD_SIZES='$(SIZES)' $(GO) test -count=1 -timeout 60m -run '^$$' -bench BesideIPTables -benchtime 1x \
	  -exec "$(CURDIR)/bin/lab run --nodes 3 --kube-proxy none,iptables --" ./e2e/bench

# What keeps Masquerade from that limit: the holder loses one group of rules after the other. Needs a quiet machine.
.PHONY: bench-ablation
bench-ablation: setup
	FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 30m -exec "$(CURDIR)/bin/lab run --nodes 5 --" \
	  -run '^$$' -bench Ablation -benchtime 1x ./e2e/bench

# Failover in a lab for each of CONTROL_PLANES. With 0 it measures speakers and fairlead-lb beside keepalived. With 3 and 1,
# the holder dies with a pod and its part of the control plane. BENCH=etcd selects faults. Needs a quiet machine.
# MANIFESTS=e2e/bench/short-timeout gives the speakers a failover timeout of 150 ms.
CONTROL_PLANES ?= 0 3 1
.PHONY: bench-failover bench-failover-0 bench-failover-1 bench-failover-3
bench-failover: $(addprefix bench-failover-,$(CONTROL_PLANES))
bench-failover-0: setup
	FAIRLEAD_RUNS=$(RUNS) $(call bench_failover,$(or $(NODES),7),'Failover$$/$(BENCH)')
bench-failover-1 bench-failover-3: bench-failover-%: setup
	FAIRLEAD_E2E=1 FAIRLEAD_RUNS=$(RUNS) $(GO) test -count=1 -timeout 240m -run '^$$' -benchtime 1x \
	  -exec "$(CURDIR)/bin/lab run --families ipv4 --control-planes $* --manifests $(CURDIR)/$(MANIFESTS) --" \
	  -bench 'RealNode/$(BENCH)' ./e2e/bench

# fairlead-lb and keepalived on the same two hosts, with default and with short timers: failover, stalls, loss and the cost at rest.
# It is a part of CONTROL_PLANES=0, unless NODES is set. BENCH=short selects the timers.
.PHONY: bench-failover-hosts
bench-failover-0: $(if $(NODES),,bench-failover-hosts)
bench-failover-hosts: setup
	FAIRLEAD_E2E=1 FAIRLEAD_RUNS=$(RUNS) $(GO) test -count=1 -timeout 60m -run '^$$' -benchtime 1x \
	  -exec "$(CURDIR)/bin/lab run --nodes 3 --families ipv4 --product none --kube-proxy none --kernel host --" \
	  -bench 'HostTimers/$(BENCH)' ./e2e/bench

# The gap after the death of the holder's own server, for fairlead-lb and keepalived with the same check.
.PHONY: bench-dead-server
bench-dead-server: setup
	FAIRLEAD_E2E=1 FAIRLEAD_RUNS=$(RUNS) $(GO) test -count=1 -timeout 30m -run '^$$' -benchtime 1x \
	  -exec "$(CURDIR)/bin/lab run --nodes 3 --families ipv4 --product none --kube-proxy none --" -bench DeadServer ./e2e/bench

# Many VIPs, which make bench leaves out. Needs a quiet machine.
.PHONY: bench-many bench-many-services bench-many-vips
bench-many: bench-many-services bench-many-vips

# 2,000 Services beside ten, on the machine's own kernel: failover, rest, new Services and their requests to the API server.
# SERVICES=400 is for fewer. KERNEL=$(e2e/kernel/get.sh) measures in a guest, and MANIFESTS=e2e/bench/pprof lets speakers serve profiles.
bench_services = FAIRLEAD_E2E=1 FAIRLEAD_RUNS=$(RUNS) FAIRLEAD_SERVICES=$(SERVICES) $(GO) test -count=1 -timeout 120m -run '^$$' -benchtime 1x \
  -exec "$(CURDIR)/bin/lab run --families ipv4 --kube-proxy none --kernel $(or $(KERNEL),host) $(1) --" -bench $(2) ./e2e/bench
bench-many-services: RUNS = 5
bench-many-services: setup
	$(call bench_services,--product none,ServicesWithoutFairlead)
	$(call bench_services,--manifests $(CURDIR)/$(MANIFESTS),ManyServices)

# Failover of a node with 500 VIPs, beside a keepalived with as many. VIPS=50 is for fewer.
bench-many-vips: setup
	FAIRLEAD_RUNS=$(RUNS) FAIRLEAD_VIPS=$(VIPS) $(call bench_failover,$(or $(NODES),5),OfMany)

# Failover with one VIP and with 500, beside a release: some two hours. BENCH=frozen selects a fault.
.PHONY: bench-release
bench-release: setup
	release=$$(e2e/release.sh $(firstword $(RELEASE))) && \
	  e2e/bench/beside.sh bin/lab $$release $(RUNS) 'Failover$$/$(BENCH)' && \
	  FAIRLEAD_VIPS=$(VIPS) e2e/bench/beside.sh bin/lab $$release $(RUNS) 'OfMany/$(BENCH)'

# Fairlead beside MetalLB and kube-vip, with a table in bin/rivals/table.md. Needs a quiet machine.
# docs/develop/benchmarks.md explains RIVALS, PRODUCTS, ROWS, SERVICES and RUNS.
.PHONY: bench-rivals
bench-rivals: RUNS = 3
bench-rivals:
	$(setup) --tests $(PRODUCT) $(LAB)
	$(GO) test -c -o bin/bench.test ./e2e/bench
	RIVALS='$(RIVALS)' PRODUCTS='$(PRODUCTS)' ROWS='$(ROWS)' KERNEL='$(KERNEL)' MANIFESTS='$(MANIFESTS)' \
	  FAIRLEAD_SERVICES=$(SERVICES) FAIRLEAD_RUNS=$(RUNS) e2e/bench/rivals.sh

# Wake-ups, CPU time and memory of idle speakers and of idle hosts of fairlead-lb, beside the last release. The speakers run on the
# machine's own kernel, with ServiceProxy if it has no ip_vs. fairlead-lb needs ip_vs, and then runs in a guest, where all is slower.
# KERNEL=$(e2e/kernel/get.sh) measures both in a guest. The table says what was used.
.PHONY: bench-rest
bench-rest: setup
	release=$$(e2e/release.sh $(lastword $(RELEASE))) && \
	  e2e/bench/beside.sh bin/lab $$release 1 SpeakersAtRest $(if $(KERNEL),--kernel=$(KERNEL),--kernel=host --kube-proxy=nftables) && \
	  e2e/bench/beside.sh bin/lab $$release 1 HostsAtRest --kernel=$(KERNEL)

# The CPU time of idle speakers with ServiceProxy, Masquerade and Transparent, in four minutes. Compare the column µs/s.
.PHONY: bench-idle-modes
bench-idle-modes: setup
	FAIRLEAD_E2E=1 FAIRLEAD_STRIKES=/dev/null $(GO) test -count=1 -timeout 30m -run '^$$' -benchtime 1x \
	  -exec "$(CURDIR)/bin/lab run --nodes 3 --families ipv4 --servers none --" -bench ForwardingAtRest ./e2e/bench

# An address that nodes announce by BGP: requests through one, two and three nodes, connections that break, a node without power,
# and the speaker's memory.
.PHONY: bench-bgp
bench-bgp: setup
	FAIRLEAD_RUNS=$(RUNS) $(bench_bgp)

# The relay for the PROXY protocol beside haproxy with send-proxy, in six minutes.
.PHONY: bench-relay
bench-relay: setup
	FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 30m -exec "$(CURDIR)/bin/lab run --nodes 3 --" \
	  -run '^$$' -bench 'Relay/$(BENCH)' -benchtime 1x ./e2e/bench

# A range of 50,000 ports beside one port, and the time until a new pod has its VIP as source IP.
.PHONY: bench-ports
bench-ports: setup
	FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 30m -exec "$(CURDIR)/bin/lab run --nodes 5 --families ipv4 --" \
	  -run '^$$' -bench 'PortRange|Egress' -benchtime 1x ./e2e/bench

# The controller with 10,000 Services against the lab's API server.
.PHONY: bench-scale
bench-scale: setup
	FAIRLEAD_E2E=1 FAIRLEAD_SCALE=$(SCALE) $(GO) test -count=1 -timeout 60m \
	  -exec "$(CURDIR)/bin/lab run --nodes 1 --kube-proxy none --" -run '^$$' -bench TenThousand -benchtime 1x ./e2e/bench

# What speakers cost among 100, 500 and 1,000 nodes with 1,000 Services, most of them stand-ins. Needs a quiet machine.
# NODES=500 selects a size, SERVICES=100 fewer Services, and FORWARDING=Transparent another forwarding.
# MANIFESTS=e2e/bench/no-node-ping shows what the pings cost.
.PHONY: bench-nodes
bench-nodes:
	$(setup) --ipvs --tests $(PRODUCT) $(LAB) ./e2e/standin
	$(GO) test -run '^$$' -bench 'DecideAmongManyHolders|ChangedNode' ./pkg/election ./pkg/plan
	set -e; for nodes in $(or $(NODES),100 500 1000); do \
	  FAIRLEAD_E2E=1 FAIRLEAD_STANDIN=$(CURDIR)/bin/standin FAIRLEAD_NODES=$$nodes FAIRLEAD_SERVICES=$(SERVICES) \
	  FAIRLEAD_FORWARDING=$(FORWARDING) FAIRLEAD_RUNS=5 $(GO) test -count=1 -timeout 30m -exec "$(CURDIR)/bin/lab run --nodes 4 --families ipv4 --kube-proxy none \
	  --manifests $(CURDIR)/$(MANIFESTS) --" -run '^$$' -bench '^BenchmarkNodes$$' -benchtime 1x ./e2e/bench; done

# What electing the holders of up to 10,000 VIPs asks of the API server, beside client-go's leaderelection: some 10 minutes.
# BENCH='by=fairlead/speakers=20' plays a part of it.
.PHONY: bench-api
bench-api: setup
	FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 60m -exec "$(CURDIR)/bin/lab run --nodes 1 --kube-proxy none --" \
	  -run '^$$' -bench 'APILoad/$(BENCH)' -benchtime 1x ./e2e/bench

# A planned move with 20,000 clients that only wait: the time until each has its reset, new requests, and the speaker's memory.
.PHONY: bench-tickles
bench-tickles: setup
	FAIRLEAD_E2E=1 $(GO) test -count=1 -timeout 30m -exec "$(CURDIR)/bin/lab run --nodes 3 --families ipv4 --kernel=$(KERNEL) --" \
	  -run '^$$' -bench Tickles -benchtime 1x ./e2e/bench
