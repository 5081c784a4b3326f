# Names that targets had in a release, and that keep working. The Makefile includes this file.

lab_aliases := $(addprefix test-,e2e rest rest-isolated real-nodes neighbours neighbours-short dmz tutorial lacking service-proxy \
  keepalived busy)
.PHONY: $(lab_aliases)
$(lab_aliases): test-%: setup
	$(lab.$*)

# Two halves of the lab e2e.
more_files := bgp_* calico clusters docs faults matrix oncall outage relay_more serviceproxy standalone_* transparent_* internal_traffic
more_tests = $$(sed -n 's/^func \(Test\w*\).*/\1/p' $(more_files:%=e2e/tests/%_test.go) | paste -sd'|')
.PHONY: test-e2e-main test-e2e-more
test-e2e-main: setup
	$(lab.e2e) -skip "^($(more_tests))$$"
test-e2e-more: setup
	$(lab.e2e) -run "^($(more_tests))$$"

.PHONY: test-kernels bench-packages bench-setup
test-kernels: test-debian-kernels
bench-packages bench-setup: setup

# Parts of make test-random, by number.
.PHONY: soak-simulations soak-controller
soak-simulations soak-controller: export FAIRLEAD_SEED = $(SEED)
soak-simulations:
	FAIRLEAD_LONG=1 FAIRLEAD_SEED_COUNT=2000 GOGC=400 $(GO) test -count=1 -timeout 4h ./pkg/election ./pkg/election/leaseless $(TEST_ARGS)
soak-controller:
	FAIRLEAD_SEED_COUNT=500 $(GO) test -count=1 -timeout 60m -parallel 8 -run WhateverDies ./pkg/controller $(TEST_ARGS)
