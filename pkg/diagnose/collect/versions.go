package collect

import (
	"cmp"
	"context"
	"fmt"
)

// Versions names the releases of Fairlead's programs. Programs read it as JSON.
type Versions struct {
	Plugin string `json:"plugin"`
	// Controllers has the container image of each controller Deployment.
	Controllers []string `json:"controllers,omitempty"`
	// Speakers counts the running speakers by version.
	Speakers map[string]int `json:"speakers,omitempty"`
}

// ReadVersions adds the releases that run in the cluster.
func (r *Reader) ReadVersions(ctx context.Context, versions *Versions) error {
	cluster, err := r.Nodes(ctx)
	if err != nil {
		return err
	}

	versions.Speakers = map[string]int{}
	for _, info := range cluster.Speakers() {
		versions.Speakers[cmp.Or(info.Version, "unknown")]++
	}

	deployments, err := r.Clients.Core.AppsV1().Deployments(r.SystemNamespace).List(ctx, ownWorkloads)
	if err != nil {
		return fmt.Errorf("read Deployments: %w", err)
	}
	for _, deployment := range deployments.Items {
		if containers := deployment.Spec.Template.Spec.Containers; len(containers) > 0 {
			versions.Controllers = append(versions.Controllers, containers[0].Image)
		}
	}
	return nil
}
