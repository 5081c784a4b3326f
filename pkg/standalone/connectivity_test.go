package standalone

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

func TestStepsSpeakOfHostsAndKeepTheirNames(t *testing.T) {
	found := reason.KernelLacks.For("node-1")
	result := forHosts(connectivity.Result{Paths: []connectivity.Path{{Service: "file/web", Steps: []connectivity.Step{
		{Cause: found.Sentence(), Remedy: "kubectl fairlead why has the details"},
	}}}})
	want := connectivity.Step{
		Cause: "the kernel of host node-1 lacks what fairlead-lb has planned", Remedy: "fairlead-lb status has the details",
	}
	if path := result.Paths[0]; path.Service != "" || path.Steps[0] != want {
		t.Errorf("the path is %+v, want no Service and %+v", path, want)
	}
}
