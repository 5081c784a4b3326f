package node

import (
	"errors"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// A speaker starts on a kernel without IPVS, because VIPs with forwarding ServiceProxy need none.
// fairlead-lb has no service proxy.

// balancer is the IPVS of the datapath, or ipvs.None.
type balancer interface {
	datapath.Servers
	Lack() model.Lack
}

func (l *Layers) balancer() balancer {
	if l.servers == nil {
		return ipvs.None{}
	}
	return l.servers
}

// Lack tells what the kernel lacks for pools with default settings.
func (l *Layers) Lack() model.Lack { return l.balancer().Lack() }

func (l *Layers) openIPVS(namespace string) (err error) {
	l.servers, err = ipvs.New(ipvs.Config{Namespace: namespace})
	l.noIPVS = errors.Is(err, ipvs.ErrNoIPVS) && !l.node.standalone()
	return err
}

// require opens the layers, and returns a finding for each requirement.
func (l *Layers) require() []host.Finding {
	findings := host.Check(l.checks())
	if i := slices.IndexFunc(findings, func(f host.Finding) bool { return f.What == "IPVS" }); l.noIPVS {
		findings[i].State, findings[i].Remedy = host.Note, plan.Lacking(l.Lack()).Remedy
		findings[i].Detail = "the kernel has no IPVS, so this node serves only VIPs with forwarding ServiceProxy"
	}
	return findings
}

// defaultScheduler judges whether the kernel has mh. The file of fairlead-lb names its own schedulers.
func (l *Layers) defaultScheduler() []host.Finding {
	lack := plan.Lacking(l.Lack())
	if !lack.Found() || l.node.standalone() {
		return nil
	}
	return []host.Finding{{
		What: "IPVS scheduler mh", State: host.Note, Why: "for pools without a scheduler, and for forwarding Transparent",
		Detail: "the kernel has no mh, so this node holds no VIP that needs it", Remedy: lack.Remedy,
	}}
}

func (l *Layers) sysctlsOf(side host.Side, link string) *host.Sysctls {
	sysctls := l.node.sysctls(side, link)
	sysctls.NoIPVS = l.noIPVS
	return sysctls
}
