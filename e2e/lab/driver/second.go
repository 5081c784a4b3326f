package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// secondPart is the name of the second cluster's subdirectories.
const secondPart = "second"

// addSecond starts an independent second cluster on the LAN. Its control plane runs on the same
// host with other ports, and its nodes continue the numbering. It uses the same manifests, but no
// kube-proxy, because VIPs do not need it, and no plugin or firewall. The second cluster has its own
// driver and socket and shares the machines.
func (d *Driver) addSecond(ctx context.Context, nodes int) (at cluster.SecondCluster, err error) {
	d.change.Lock()
	defer d.change.Unlock()
	if err := d.checkSecond(nodes); err != nil {
		return at, err
	}
	second := &Driver{
		config: d.config, began: time.Now(), local: d.local, remote: d.remote, died: d.died, servers: d.servers,
		localHosts: map[string]bool{topology.ControlPlane: true}, numbers: map[string]int{},
		x: counts{nodes: d.config.Nodes, controllers: len(d.controllers)},
	}
	second.config.Nodes, second.config.Progress = nodes, nil
	second.config.ControlPlanes = 0
	second.config.Plugin, second.config.Firewalls = "", nil
	second.dir, err = d.dir.newPart(secondPart)
	if err != nil {
		return at, err
	}
	if err := second.setupBeside(ctx); err != nil {
		// The cleanup must finish even if the caller has gone.
		err = errors.Join(err, second.removeCluster(context.WithoutCancel(ctx)))
		return at, fmt.Errorf("second cluster: %w (logs: %s)", err, second.dir.logs())
	}
	d.second = second
	d.progress("second cluster ready: %d nodes (%s)", nodes, second.elapsed())
	return cluster.SecondCluster{
		Socket: second.dir.socket(), Kubeconfig: second.plane.AdminKubeconfig(),
		Logs: second.dir.logs(),
	}, nil
}

var errIsSecond = errors.New("this is the second cluster, and a lab has no third: " +
	"use FAIRLEAD_LAB of the first cluster")

// checkSecond returns an error if a second cluster with this number of nodes is not possible.
func (d *Driver) checkSecond(nodes int) error {
	room := topology.MaxNodes - d.config.Nodes
	switch {
	case d.x.nodes > 0:
		return errIsSecond
	case d.second != nil:
		return errors.New("there is a second cluster already: run lab second delete")
	case nodes < 1 || nodes > room:
		return fmt.Errorf("%d nodes of a second cluster: want 1 to %d", nodes, room)
	case d.config.Product == ProductNone:
		return errors.New("this lab runs without the product (--product none), " +
			"and a second cluster only tests the product")
	}
	return nil
}

// setupBeside works like setup, but uses the existing fabric.
func (d *Driver) setupBeside(ctx context.Context) (err error) {
	d.plane, err = control.New(d.dir.state(), d.config.Kubernetes, d.config.Families, 1)
	if err !=
		nil {
		return fmt.Errorf("control plane: %w", err)
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return d.addNodes(groupCtx) })
	group.Go(func() error { return d.setupControlPlane(groupCtx) })
	if err := group.Wait(); err != nil {
		return err
	}
	if err := d.install(ctx); err != nil {
		return fmt.Errorf("product: %w", err)
	}
	d.stopServer, err = d.serve()
	return err
}

// deleteSecond removes the second cluster. A missing cluster is no error.
func (d *Driver) deleteSecond(ctx context.Context) error {
	d.change.Lock()
	defer d.change.Unlock()
	if d.x.nodes > 0 {
		return errIsSecond
	}
	if d.second == nil {
		return nil
	}
	err := d.second.removeCluster(ctx)
	d.second = nil
	return err
}

// removeCluster ends a cluster and removes its hosts and state. The lab continues, and the logs
// stay.
func (d *Driver) removeCluster(ctx context.Context) (err error) {
	d.close()
	for _, p := range d.listPods() {
		err = errors.Join(err, d.remote.Delete(ctx, p.Name))
	}
	for _, i := range d.nodeNumbers() {
		err = errors.Join(err, d.remote.Delete(ctx, topology.Node(i)))
	}
	delete(d.localHosts, topology.ControlPlane)
	for host := range d.localHosts {
		err = errors.Join(err, d.local.Delete(host))
	}
	return errors.Join(err, os.RemoveAll(d.dir.state()))
}
