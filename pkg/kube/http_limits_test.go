package kube

import (
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// TestIdleConnectionsOfOneHostDoNotBlockOtherHosts opens too many idle connections from one host,
// and sends a request from a second host.
func TestIdleConnectionsOfOneHostDoNotBlockOtherHosts(t *testing.T) {
	ops, err := ListenOps(OpsConfig{Address: "127.0.0.1:0", Gatherer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = ops.Run(t.Context()) }()
	from := func(host string) *net.Dialer { return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}} }
	var held []net.Conn
	for range maxPerHost + 1 {
		conn, err := from("127.0.0.2").Dial("tcp", ops.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		held = append(held, conn)
	}
	last := held[maxPerHost]
	if err := last.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if n, err := last.Read(make([]byte, 1)); n > 0 || err == nil || isTimeout(err) {
		t.Errorf("connection %d of one host was not closed: %v", len(held), err)
	}
	client := http.Client{Transport: &http.Transport{DialContext: from("127.0.0.3").DialContext, DisableKeepAlives: true}}
	answer, err := client.Get("http://" + ops.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal("another host gets no answer:", err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); string(text) != "ok\n" {
		t.Errorf("another host got %q", text)
	}
}

func isTimeout(err error) bool {
	var failure net.Error
	return errors.As(err, &failure) && failure.Timeout()
}

func TestProbePortListensOnlyOnNodeAddresses(t *testing.T) {
	for name, test := range map[string]struct {
		address string
		ips     []string
		want    []string
	}{
		"dual-stack node":        {":7473", []string{"192.0.2.1", "2001:db8::1"}, []string{"192.0.2.1:7473", "[2001:db8::1]:7473", "127.0.0.1:7473", "[::1]:7473"}},
		"IPv4 node":              {":7473", []string{"192.0.2.1"}, []string{"192.0.2.1:7473", "127.0.0.1:7473"}},
		"fixed listen address":   {"0.0.0.0:7473", []string{"192.0.2.1"}, []string{"0.0.0.0:7473"}},
		"node without addresses": {":7473", nil, []string{":7473"}},
	} {
		if got, err := (OpsConfig{Address: test.address, NodeIPs: test.ips}).addresses(); err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: %q, %v; want %q", name, got, err, test.want)
		}
	}
	if _, err := ListenOps(OpsConfig{Address: ":0", NodeIPs: []string{"$(NODE_IPS)"}}); err == nil {
		t.Error("an invalid node address was accepted")
	}
	// No interface has 192.0.2.2: a node that lost an address serves its remaining addresses.
	ops, err := ListenOps(OpsConfig{Address: ":0", NodeIPs: []string{"127.0.0.1", "192.0.2.2"}})
	if err != nil {
		t.Fatal(err)
	}
	ops.close()
}
