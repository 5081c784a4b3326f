// Command fairlead-controller allocates addresses for Services of type LoadBalancer. It connects pkg/controller to a
// cluster.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/controller"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/version"
)

// component names this program in events, Leases and user agents.
const component = "fairlead-controller"

func main() { os.Exit(run()) }

func run() int {
	defer klog.Flush()
	options, err := parse(os.Args[1:])
	if errors.Is(err, pflag.ErrHelp) {
		return 0
	}
	if errors.Is(err, errVersion) {
		fmt.Println(component, "version", version.String())
		return 0
	}
	if err != nil {
		fmt.Fprintf(printable.Writer(os.Stderr), "%s: %v\n", component, err)
		return 2
	}

	tick.RelaxTimers()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	logger := klog.Background().WithName(component)
	logger.Info("Starting the controller", "version", version.String())

	if err := serve(klog.NewContext(ctx, logger), options); err != nil {
		logger.Error(err, "Stopped")
		return 1
	}
	return 0
}

// serve runs the controller and its HTTP server until ctx ends.
func serve(ctx context.Context, o *options) error {
	config, err := o.client.RESTConfig()
	if err != nil {
		return err
	}
	clients, err := kube.NewClients(kube.RetryWatches(config))
	if err != nil {
		return err
	}

	// Events and the leader election use a second set of clients, which has its own rate limit. That way a renewal of
	// the leader's Lease never queues behind the requests that allocate addresses, and those requests never queue
	// behind events.
	separate, err := kube.NewClients(config)
	if err != nil {
		return err
	}
	recorder, err := kube.NewEventRecorder(ctx, separate.Core, component, o.hostname)
	if err != nil {
		return err
	}
	defer recorder.Close()

	registry := kube.NewRegistry()
	settings := controller.Config{
		Core: clients.Core, Fairlead: clients.Fairlead, Recorder: recorder, Registry: registry,
		Rules: o.rules, Workers: o.workers,
		ConfigMaps: o.configMaps, SpeakerNamespace: o.namespace,
	}
	if o.leaderElect {
		settings.Election = &controller.Election{
			Client: separate.Core, Namespace: o.namespace, Name: component, Identity: o.identity,
		}
	}
	c, err := controller.New(settings)
	if err != nil {
		return err
	}

	ops, err := kube.ListenOps(kube.OpsConfig{Address: o.metricsAddress, RemoteMetrics: o.remoteMetrics, Gatherer: registry,
		Live: c.Live, Ready: c.Ready, PprofAddress: o.pprofAddress})
	if err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return ops.Run(ctx) })
	group.Go(func() error { return c.Run(ctx) })
	group.Go(func() error {
		kube.SweepQueries(ctx, clients)
		return nil
	})
	klog.FromContext(ctx).Info("Started", "metrics", ops.Addr().String(), "class", o.rules.Class,
		"classless", o.rules.Classless, "configMaps", o.configMaps)
	return group.Wait()
}
