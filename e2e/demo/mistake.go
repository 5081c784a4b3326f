package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// findMistake gives the Service a wrong targetPort, lets kubectl fairlead test find it, and mends it.
func (p *clusterDemo) findMistake(ctx context.Context) error {
	report, err := p.testWithPort(ctx, 80, func(report string, passed bool) bool {
		namesCause := strings.Contains(report, "no pod listens on port 80, to which targetPort")
		everywhere := strings.Count(report, "broken   backend") >= len(p.vips)
		return !passed && namesCause && everywhere
	})
	if err != nil {
		return err
	}
	p.showVerdict(report)
	healthy := "No step is broken.\n"
	if p.byKubeProxy {
		healthy = "No step is broken. Untried: firewall.\n"
	}
	report, err = p.testWithPort(ctx, 8080, func(report string, passed bool) bool {
		return passed && strings.Contains(report, healthy)
	})
	if err != nil {
		return err
	}
	p.showVerdict(report)
	return p.awaitSteadyAnswers(ctx)
}

// testWithPort sets the targetPort, and repeats kubectl fairlead test until its report is as wanted.
func (p *clusterDemo) testWithPort(ctx context.Context, port int, wanted func(report string, passed bool) bool) (string, error) {
	if err := p.patchService(ctx, fmt.Sprintf(`{"spec":{"ports":[{"port":80,"targetPort":%d}]}}`, port)); err != nil {
		return "", err
	}
	var report string
	err := scenario.Until(ctx, func() (err error) {
		report, err = kubectl(ctx, "", "fairlead", "test", "web")
		if !wanted(report, err == nil) {
			return fmt.Errorf("with targetPort %d, kubectl fairlead test says:\n%s", port, report)
		}
		return nil
	})
	return report, err
}

func (p *clusterDemo) patchService(ctx context.Context, patch string) error {
	p.story.say("$ kubectl patch service web -p '%s'", patch)
	_, err := kubectl(ctx, "", "patch", "service", "web", "-p", patch)
	return err
}

// showVerdict prints the first paragraph of a report. The others list each step for each address.
func (p *clusterDemo) showVerdict(report string) {
	verdict, _, _ := strings.Cut(report, "\n\n")
	p.story.show(fmt.Sprintf("kubectl fairlead test web | head -%d", strings.Count(verdict, "\n")+1), verdict)
}
