package main

import (
	"context"
	"strings"
	"sync"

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

// respondent answers the questions of kubectl fairlead.
type respondent struct {
	config Config
	agent  *speaker.Speaker
	meter  *traffic.Meter
	prober *probe.Node

	checking sync.Mutex // two checks would remove each other's trial objects from the kernel
}

func (r *respondent) topics() kube.Topics {
	return kube.Topics{
		model.TopicTraffic: kube.Topic(func(ctx context.Context, _ struct{}) ([]model.Rate, error) {
			return r.meter.Rates(ctx)
		}),
		probe.Topic:  kube.Topic(r.prober.Answer),
		report.Topic: kube.Topic(r.report),
	}
}

// report describes the node for a bug report.
func (r *respondent) report(ctx context.Context, _ struct{}) (report.Node, error) {
	r.checking.Lock()
	defer r.checking.Unlock()
	if err := ctx.Err(); err != nil {
		return report.Node{}, err
	}
	findings := node.Findings(ctx, &r.config.Host, func(l *node.Layers) host.Finding {
		return apiServer(ctx, l, r.config.Kube)
	})
	var table strings.Builder
	err := r.agent.WriteTable(&table)
	return report.Node{Files: map[string]string{
		"version.txt": version.String() + "\n", "check.txt": host.Render(findings), "table.txt": table.String(),
	}}, err
}
