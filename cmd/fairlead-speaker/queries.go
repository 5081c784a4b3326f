package main

import (
	"context"
	"strings"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/diagnose/bugreport"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/version"
)

// newTopics returns a handler for each kind of question that kubectl fairlead can ask this speaker through a NodeQuery
// object: traffic rates, a connectivity test, and data for a bug report.
func newTopics(config agent.Flags, node *speaker.Speaker, meter *traffic.Meter, prober *connectivity.Node) kube.Topics {
	return kube.Topics{
		model.TopicTraffic: kube.Topic(func(ctx context.Context, _ struct{}) ([]model.Rate, error) {
			return meter.Rates(ctx)
		}),
		connectivity.Topic: kube.Topic(prober.Answer),
		bugreport.Topic:    kube.Topic((&reporter{config: config, node: node}).report),
	}
}

// reporter describes the node for bug reports.
type reporter struct {
	config agent.Flags
	node   *speaker.Speaker
}

func (r *reporter) report(ctx context.Context, _ struct{}) (bugreport.Node, error) {
	findings := setup.Findings(ctx, &r.config.Host, func(l *setup.Layers) sysctl.Finding {
		return l.CheckAPIServer(ctx, r.config.Kube)
	})
	var table strings.Builder
	err := r.node.WriteTable(&table)
	return bugreport.Node{Files: map[string]string{
		"version.txt": version.String() + "\n", "check.txt": sysctl.Render(findings), "table.txt": table.String(),
	}}, err
}
