package main

import (
	"context"
	"strings"

	"github.com/fairlead/fairlead/cmd/internal/node"
	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/probe"
	"github.com/fairlead/fairlead/pkg/report"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/traffic"
	"github.com/fairlead/fairlead/pkg/version"
)

// newTopics returns the answers to the questions of kubectl fairlead.
func newTopics(config Config, agent *speaker.Speaker, meter *traffic.Meter, prober *probe.Node) kube.Topics {
	return kube.Topics{
		model.TopicTraffic: kube.Topic(func(ctx context.Context, _ struct{}) ([]model.Rate, error) {
			return meter.Rates(ctx)
		}),
		probe.Topic:  kube.Topic(prober.Answer),
		report.Topic: kube.Topic((&reporter{config: config, agent: agent}).report),
	}
}

// reporter describes the node for bug reports.
type reporter struct {
	config Config
	agent  *speaker.Speaker
}

func (r *reporter) report(ctx context.Context, _ struct{}) (report.Node, error) {
	findings := node.Findings(ctx, &r.config.Host, func(l *node.Layers) host.Finding {
		return apiServer(ctx, l, r.config.Kube)
	})
	var table strings.Builder
	err := r.agent.WriteTable(&table)
	return report.Node{Files: map[string]string{
		"version.txt": version.String() + "\n", "check.txt": host.Render(findings), "table.txt": table.String(),
	}}, err
}
