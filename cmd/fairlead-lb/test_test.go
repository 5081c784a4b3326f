package main

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/probe"
	"github.com/fairlead/fairlead/pkg/reason"
)

func TestStepsSpeakOfHostsAndKeepTheirNames(t *testing.T) {
	found := reason.KernelLacks.For("node-1")
	result := forHosts(probe.Result{Paths: []probe.Path{{Service: "file/web", Steps: []probe.Step{
		{Cause: found.Sentence, Remedy: "kubectl fairlead why has the details"},
	}}}})
	want := probe.Step{
		Cause: "the kernel of host node-1 lacks what fairlead-lb has planned", Remedy: "fairlead-lb status has the details",
	}
	if path := result.Paths[0]; path.Service != "" || path.Steps[0] != want {
		t.Errorf("the path is %+v, want no Service and %+v", path, want)
	}
}
