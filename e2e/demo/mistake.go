package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// findMistake gives the Service a wrong targetPort, lets kubectl fairlead test find it, and mends it.
func (p *clusterDemo) findMistake(ctx context.Context) error {
	for _, round := range []struct {
		port int
		want string
	}{{80, "no pod listens on port 80, to which targetPort"}, {8080, "No step is broken.\n"}} {
		patch := fmt.Sprintf(`{"spec":{"ports":[{"port":80,"targetPort":%d}]}}`, round.port)
		output, err := kubectl(ctx, "", "patch", "service", "web", "-p", patch)
		if err != nil {
			return err
		}
		p.story.show("kubectl patch service web -p '"+patch+"'", output)
		if err := scenario.Until(ctx, func() (err error) {
			output, err = kubectl(ctx, "", "fairlead", "test", "web")
			if failed := round.port == 80; (err != nil) != failed || !strings.Contains(output, round.want) ||
				failed && strings.Count(output, "broken   backend") < len(p.vips) {
				return fmt.Errorf("kubectl fairlead test does not say %q:\n%s", round.want, output)
			}
			return nil
		}); err != nil {
			return err
		}
		if round.port == 80 {
			p.story.show("kubectl fairlead test web", output)
		} else {
			p.story.show("kubectl fairlead test web | head -1", round.want)
		}
	}
	return nil
}
