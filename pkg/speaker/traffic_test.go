package speaker

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestEachPortHasItsOwnIPVSServices(t *testing.T) {
	http := model.Frontend{Addr: netip.MustParseAddr("192.0.2.1"), Port: 80, Proto: model.TCP}
	mail := model.Frontend{Addr: http.Addr, Port: 587, Proto: model.TCP}
	state := model.Serving(model.VirtualService{Frontend: http}, model.VirtualService{Frontend: http.Decap()},
		model.VirtualService{Frontend: http.Outside(), Backends: []model.Backend{{Forwarding: model.Tunnel}}},
		model.VirtualService{Frontend: mail, Backends: []model.Backend{{Forwarding: model.Direct}}})[0]
	ports := ipvsPortsOfVIP(&v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Frontends: []v1alpha1.Frontend{
		{Port: 80, Protocol: "TCP", Service: v1alpha1.ServiceReference{Name: "web"}},
		{Port: 80, Protocol: "UDP"}, // not in the plan
		{Port: 587, Protocol: "TCP", Service: v1alpha1.ServiceReference{Name: "mail"}},
	}}}, noPlan, state, true)
	if len(ports) != 2 || ports[0].Service.Name != "web" || len(ports[0].VirtualServices) != 3 || ports[0].DSR ||
		ports[1].Service.Name != "mail" || len(ports[1].VirtualServices) != 1 || !ports[1].DSR {
		t.Errorf("want web with three services, and mail with one and without answers: %+v", ports)
	}
}
