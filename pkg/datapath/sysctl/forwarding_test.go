package sysctl

import (
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestTheRecordSaysWhatRoutedBeforeForwardingWasTurnedOn(t *testing.T) {
	content := kernelDefaults()
	content["ipv4/conf/lan/forwarding"], content["ipv4/conf/wan/forwarding"], content["core/xfrm_acq_expires"] = "0", "1", "30"
	s := sysctls(t, content)
	s.Record = filepath.Join(t.TempDir(), "record")
	s.LimitTo(model.Needs{Forward4: true})
	if _, err := s.Apply(); err != nil {
		t.Fatal(err)
	}
	got, err := s.ForwardingChanges()
	want := []model.ForwardingChange{{Interfaces: []string{"lan", "wan"}, Routing: []string{"wan"}, HasIPsec: true}}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("error %v, changes (-want +got):\n%s", err, diff)
	}
	s.MayStopForwarding = true
	if _, err := s.Undo(); err != nil || mustRead(t, s, forwarding4.path) != "0" {
		t.Errorf("forwarding stays on although nothing needs it (error: %v)", err)
	}
}
