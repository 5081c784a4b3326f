package main

import (
	"errors"
	"strings"
	"testing"
)

func TestParseReadsFlagsAndRefusesInvalidOnes(t *testing.T) {
	o, err := parse(nil)
	if err != nil {
		t.Fatal(err)
	}
	if o.metricsAddress != ":7474" || o.rules.Class != "fairlead.dev/lb" || !o.rules.Classless || o.client.QPS != 200 || o.client.Burst != 400 ||
		!strings.HasPrefix(o.identity, o.hostname+"_") {
		t.Errorf("defaults: %+v", o)
	}
	again, _ := parse(nil)
	if again.identity == o.identity {
		t.Error("two processes have the same identity")
	}
	if _, err := parse([]string{"--version"}); !errors.Is(err, errVersion) {
		t.Errorf("--version: %v", err)
	}
	for _, tc := range []struct{ name, args, says string }{
		{"invalid loadBalancerClass", "--load-balancer-class=not a class", "--load-balancer-class"},
		{"zero workers", "--workers=0", "at least 1"},
		{"negative request rate", "--kube-api-qps=-1", "--kube-api-qps"},
		{"unknown flag", "--pool=a", "unknown flag"},
		{"unexpected argument", "start", "unexpected argument"},
		{"ConfigMap without a namespace", "--vip-configmap=vips", "must be namespace/name"},
		{"ConfigMap without a name", "--services-configmap=kube-system/", "must be namespace/name"},
		{"invalid ConfigMap selector",
			"--vip-configmap-selector=a=b=c", "--vip-configmap-selector"},
		{"leader election without a namespace", "--namespace=", "--leader-elect=false"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if _, err := parse([]string{tc.args}); err == nil || !strings.Contains(err.Error(), tc.says) {
				t.Errorf("%v, want %q", err, tc.says)
			}
		})
	}
}
