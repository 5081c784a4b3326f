package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// findMistake gives the Service a wrong targetPort, lets kubectl fairlead test find it, and mends it.
func (p *clusterDemo) findMistake(ctx context.Context) error {
	report, err := p.testWithPort(ctx, 80, false, func(steps []connectivity.Step) bool {
		isWrongPort := func(step connectivity.Step) bool { return step.Code == reason.WrongTargetPort.Code }
		return slices.ContainsFunc(steps, isWrongPort)
	})
	if err != nil {
		return err
	}
	p.showVerdict(report)
	report, err = p.testWithPort(ctx, 8080, true, func(steps []connectivity.Step) bool {
		return !slices.ContainsFunc(steps, func(step connectivity.Step) bool {
			cannotBeTried := p.byKubeProxy && step.Name == "firewall" && step.State == connectivity.Untried
			return step.State != connectivity.OK && !cannotBeTried
		})
	})
	if err != nil {
		return err
	}
	p.showVerdict(report)
	return p.awaitSteadyAnswers(ctx)
}

// testWithPort sets the targetPort, and repeats kubectl fairlead test until the steps of each path are as wanted. It returns the
// report for people.
func (p *clusterDemo) testWithPort(ctx context.Context, port int, passes bool, wanted func([]connectivity.Step) bool) (string, error) {
	if err := p.patchService(ctx, fmt.Sprintf(`{"spec":{"ports":[{"port":80,"targetPort":%d}]}}`, port)); err != nil {
		return "", err
	}
	var report string
	err := scenario.Until(ctx, func() (err error) {
		var result connectivity.Result
		report, _ = kubectl(ctx, "", "fairlead", "test", "web", "-o", "json") // it fails if a step is broken
		err = json.NewDecoder(strings.NewReader(report)).Decode(&result)
		differs := func(path connectivity.Path) bool { return !wanted(path.Steps) }
		if err != nil || len(result.Paths) < len(p.vips) || slices.ContainsFunc(result.Paths, differs) {
			return fmt.Errorf("with targetPort %d, kubectl fairlead test says:\n%s", port, report)
		}
		report, err = kubectl(ctx, "", "fairlead", "test", "web")
		if (err == nil) != passes {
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
