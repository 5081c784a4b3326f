package sysctl

import (
	"os"
	"testing"
)

func TestSurveyChangesNothing(t *testing.T) {
	before := kernelDefaults()
	delete(before, "netfilter/nf_conntrack_tcp_be_liberal")
	s := sysctls(t, before)
	s.Record = t.TempDir() + "/record"
	states := map[string]State{}
	for _, finding := range s.Survey() {
		states[finding.What] = finding.State
	}
	for name, want := range map[string]State{
		"sysctl net.ipv4.ip_forward":                       AtStart,
		"sysctl net.ipv4.vs.conn_reuse_mode":               OK,
		"sysctl net.netfilter.nf_conntrack_tcp_be_liberal": AtStart,
		"sysctl net.ipv6.conf.all.forwarding":              AtStart,
	} {
		if states[name] != want {
			t.Errorf("%s: %q, want %q", name, states[name], want)
		}
	}
	for path, want := range before {
		if content, err := os.ReadFile(s.filePath(path)); string(content) != want {
			t.Errorf("%s was %q, and is %q (error %v)", path, want, content, err)
		}
	}
	if _, err := os.Stat(s.Record); err == nil {
		t.Error("Survey recorded changes")
	}
}

func TestSurveyAcceptsTheValueThatKeepsConnections(t *testing.T) {
	s := sysctls(t, kernelDefaults())
	if err := s.KeepConnections(true); err != nil {
		t.Fatal(err)
	}
	if got := (&Sysctls{Root: s.Root}).checkSetting(expireConnections); got.State != OK {
		t.Errorf("another process finds %+v", got)
	}
}
