package kube

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"
)

func TestProfilesHaveAnAddressOfTheirOwn(t *testing.T) {
	ops, err := ListenOps(OpsConfig{Address: "127.0.0.1:0", PprofAddress: ":0", Gatherer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	work.Go(func() { ops.Run(t.Context()) })
	t.Cleanup(work.Wait)
	metrics, profiles := ops.Addr().String(), ops.endpoints[1].listener.Addr().String()
	if !strings.HasPrefix(profiles, "127.0.0.1:") {
		t.Fatalf("an address without a host listens on %s, want loopback", profiles)
	}
	for target, want := range map[string]int{
		profiles + "/debug/pprof/heap": http.StatusOK,
		profiles + "/metrics":          http.StatusNotFound,
		metrics + "/debug/pprof/heap":  http.StatusNotFound,
	} {
		answer, err := http.Get("http://" + target)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != want {
			t.Errorf("%s answers %d, want %d", target, answer.StatusCode, want)
		}
	}
	for _, bad := range []string{"6060", "127.0.0.1:", profiles} {
		_, err := ListenOps(OpsConfig{Address: "127.0.0.1:0", PprofAddress: bad})
		if err == nil || !strings.Contains(err.Error(), "--pprof-address") {
			t.Errorf("%q gives the error %v, want one that names the flag", bad, err)
		}
	}
}

func TestProfilesAreOffByDefault(t *testing.T) {
	config := OpsConfig{Address: "127.0.0.1:0"}
	AddPprofFlag(pflag.NewFlagSet("", pflag.ContinueOnError), &config.PprofAddress)
	ops, err := ListenOps(config)
	if err != nil {
		t.Fatal(err)
	}
	defer ops.close()
	if len(ops.endpoints) != 1 {
		t.Errorf("%d addresses are open, want only that of the metrics", len(ops.endpoints))
	}
}
