package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/cloudnativelabs/kube-router/v2/pkg/controllers/netpol"
	"github.com/cloudnativelabs/kube-router/v2/pkg/healthcheck"
	"github.com/cloudnativelabs/kube-router/v2/pkg/options"
	"github.com/cloudnativelabs/kube-router/v2/pkg/utils"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	netutils "k8s.io/utils/net"
)

// startPolicies enforces NetworkPolicies for the pods of the node. It returns when the controller
// begins to write them. No other part of kube-router runs.
func startPolicies(ctx context.Context, group *errgroup.Group, kubeconfig string, services []string) error {
	access, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return err
	}
	client, err := kubernetes.NewForConfig(access)
	if err != nil {
		return err
	}
	all := informers.NewSharedInformerFactory(client, 0)
	pods, spaces := all.Core().V1().Pods().Informer(), all.Core().V1().Namespaces().Informer()
	policies := all.Networking().V1().NetworkPolicies().Informer()
	all.Start(ctx.Done())
	all.WaitForCacheSync(ctx.Done())

	config := options.NewKubeRouterConfig()
	config.HostnameOverride, config.ClusterIPCIDRs = os.Getenv("NODE_NAME"), services
	config.EnableIPv4 = slices.ContainsFunc(services, netutils.IsIPv4CIDRString)
	config.EnableIPv6 = slices.ContainsFunc(services, netutils.IsIPv6CIDRString)
	tables, sets, err := netpol.NewIPTablesHandlers(config)
	if err != nil {
		return err
	}
	if err := replaceIPv6Sets(sets); err != nil {
		return err
	}
	c, err := netpol.NewNetworkPolicyController(client, config, pods, policies, spaces, new(sync.Mutex),
		tables, sets)
	if err != nil {
		return err
	}
	_, ofPods := pods.AddEventHandler(c.PodEventHandler)
	_, ofSpaces := spaces.AddEventHandler(c.NamespaceEventHandler)
	_, ofPolicies := policies.AddEventHandler(c.NetworkPolicyEventHandler)
	if err := errors.Join(ofPods, ofSpaces, ofPolicies); err != nil {
		return err
	}
	// The controller sends a beat before each pass, and waits until somebody takes it.
	beats := make(chan *healthcheck.ControllerHeartbeat)
	group.Go(func() error {
		var running sync.WaitGroup
		running.Add(1)
		c.Run(beats, ctx.Done(), &running)
		return errors.New("the policy controller has ended")
	})
	<-beats
	group.Go(func() error {
		for {
			select {
			case <-beats:
			case <-ctx.Done():
				return nil
			}
		}
	})
	return nil
}

// replaceIPv6Sets makes policies work for IPv6. The handler of kube-router 2.1.0 puts a prefix before
// the names of IPv6 sets, but the controller's rules name the sets without it.
func replaceIPv6Sets(sets map[corev1.IPFamily]utils.IPSetHandler) error {
	if sets[corev1.IPv6Protocol] == nil {
		return nil
	}
	// One handler serves both families, because a handler writes back all sets that it has read.
	shared, err := utils.NewIPSet(false)
	for family := range sets {
		sets[family] = shared
	}
	sets[corev1.IPv6Protocol] = ipv6Sets{shared}
	return err
}

// ipv6Sets creates sets of IPv6 addresses under the names that the controller asks for.
type ipv6Sets struct{ utils.IPSetHandler }

func (s ipv6Sets) RefreshSet(name string, entries [][]string, kind string) {
	s.IPSetHandler.RefreshSet(name, entries, kind+" family inet6")
}
