package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/bugreport"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/version"
)

const (
	// ownLabel selects the workloads and pods of Fairlead.
	ownLabel = "app.kubernetes.io/name=fairlead"
	// listTimeout limits a list of objects, and nodeTimeout what comes from a node, which may be dead.
	listTimeout = time.Minute
	nodeTimeout = 15 * time.Second
	// So many logs are read, and so many speakers are asked, at a time.
	logsAtOnce  = 16
	nodesAtOnce = 100
)

// gatherer reads a cluster into an archive.
type gatherer struct {
	*connection
	only    []string // nodes; empty: all
	lines   int64
	archive *bugreport.Archive

	// used has "KIND NAMESPACE/NAME" of the Services and ConfigMaps that concern Fairlead.
	used     map[string]bool
	speakers []string // nodes
}

// gather fills the archive. It fails only if the API server cannot be reached.
func (g *gatherer) gather(ctx context.Context) error {
	server, err := g.clients.Core.Discovery().ServerVersion()
	if _, answered := errors.AsType[*apierrors.StatusError](err); err != nil && !answered {
		return fmt.Errorf("reach the API server: %w", err)
	} else if err != nil {
		g.archive.Lacks("the version of Kubernetes", err)
	} else {
		g.archive.AddText("versions.txt", fmt.Sprintf("kubectl fairlead %s\nKubernetes %s\n", version.String(), server))
	}
	g.used = map[string]bool{}
	pods := g.addInstallation(ctx)
	g.addAddresses(ctx)
	addList(ctx, g, "events", g.clients.Core.CoreV1().Events("").List, "", func(list *corev1.EventList) {
		list.Items = slices.DeleteFunc(list.Items, func(e corev1.Event) bool { return !g.concerns(&e) })
	})
	g.addLogs(ctx, pods)
	g.addNodes(ctx)
	return nil
}

// addList adds the objects of a resource that have a label. visit sees the list first, and may shorten it.
func addList[L runtime.Object](
	ctx context.Context, g *gatherer, resource string,
	read func(context.Context, metav1.ListOptions) (L, error), label string, visit ...func(L),
) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := read(ctx, metav1.ListOptions{LabelSelector: label})
	if err != nil {
		g.archive.Lacks(resource, err)
		return
	}
	for _, f := range visit {
		f(list)
	}
	g.archive.AddList(resource, list)
}

// addInstallation adds the workloads, Leases and Nodes, and returns the pods of Fairlead.
func (g *gatherer) addInstallation(ctx context.Context) (pods []corev1.Pod) {
	core, system := g.clients.Core, g.systemNamespace
	addList(ctx, g, "daemonsets", core.AppsV1().DaemonSets(system).List, ownLabel)
	addList(ctx, g, "deployments", core.AppsV1().Deployments(system).List, ownLabel)
	addList(ctx, g, "pods", core.CoreV1().Pods(system).List, ownLabel, func(list *corev1.PodList) { pods = list.Items })
	addList(ctx, g, "nodes", core.CoreV1().Nodes().List, "", func(list *corev1.NodeList) {
		for _, node := range list.Items {
			g.speakers = append(g.speakers, node.Name)
		}
	})
	addList(ctx, g, "leases", core.CoordinationV1().Leases(system).List, "", func(list *coordinationv1.LeaseList) {
		g.speakers = nil // a node without a heartbeat has no speaker
		for _, lease := range list.Items {
			if node, is := strings.CutPrefix(lease.Name, election.HeartbeatName("")); is {
				g.speakers = append(g.speakers, node)
			}
		}
		if len(g.speakers) == 0 {
			g.archive.Lacks("speakers", fmt.Errorf("namespace %s has no Lease of a speaker: if Fairlead runs in "+
				"another namespace, set --system-namespace", system))
		}
	})
	return pods
}

// addAddresses adds Fairlead's resources, and the objects that ask for addresses.
func (g *gatherer) addAddresses(ctx context.Context) {
	own, core := g.clients.Fairlead.FairleadV1alpha1(), g.clients.Core
	addList(ctx, g, "vippools", own.VIPPools().List, "")
	addList(ctx, g, "bgppeers", own.BGPPeers().List, "")
	configMaps := map[string]bool{}
	addList(ctx, g, "vips", own.VIPs().List, "", func(list *v1alpha1.VIPList) {
		for _, vip := range list.Items {
			for _, f := range vip.Spec.Frontends {
				g.used["Service "+f.Service.Namespace+"/"+f.Service.Name] = true
			}
			for _, owner := range vip.Spec.Owners {
				if owner.Kind == v1alpha1.OwnerConfigMap {
					configMaps[owner.Namespace+"/"+owner.Name] = true
				}
			}
		}
	})
	addList(ctx, g, "services", core.CoreV1().Services("").List, "", func(list *corev1.ServiceList) {
		list.Items = slices.DeleteFunc(list.Items, func(s corev1.Service) bool {
			name := "Service " + s.Namespace + "/" + s.Name
			g.used[name] = g.used[name] || s.Spec.Type == corev1.ServiceTypeLoadBalancer
			return !g.used[name]
		})
	})
	addList(ctx, g, "endpointslices", core.DiscoveryV1().EndpointSlices("").List, discoveryv1.LabelServiceName,
		func(list *discoveryv1.EndpointSliceList) {
			list.Items = slices.DeleteFunc(list.Items, func(s discoveryv1.EndpointSlice) bool {
				return !g.used["Service "+s.Namespace+"/"+s.Labels[discoveryv1.LabelServiceName]]
			})
		})
	for _, name := range slices.Sorted(maps.Keys(configMaps)) {
		namespace, short, _ := strings.Cut(name, "/")
		addList(ctx, g, "configmaps/"+name, func(ctx context.Context, _ metav1.ListOptions) (*corev1.ConfigMapList, error) {
			item, err := core.CoreV1().ConfigMaps(namespace).Get(ctx, short, metav1.GetOptions{})
			if err != nil {
				return nil, err
			}
			return &corev1.ConfigMapList{Items: []corev1.ConfigMap{*item}}, nil
		}, "")
	}
}

// concerns reports whether an event is by Fairlead, or about its pods, its Services or a Node.
func (g *gatherer) concerns(event *corev1.Event) bool {
	about := event.InvolvedObject
	return strings.HasPrefix(event.Source.Component, "fairlead-") || about.Kind == "Node" ||
		about.Namespace == g.systemNamespace && strings.HasPrefix(about.Name, "fairlead-") ||
		g.used[about.Kind+" "+about.Namespace+"/"+about.Name]
}

// addLogs adds the logs of Fairlead's containers, and of their last runs.
func (g *gatherer) addLogs(ctx context.Context, pods []corev1.Pod) {
	var group errgroup.Group
	group.SetLimit(logsAtOnce)
	for _, pod := range pods {
		if component := pod.Labels["app.kubernetes.io/component"]; (component == "speaker" || component == "relay") && len(g.only) > 0 &&
			!slices.Contains(g.only, pod.Spec.NodeName) {
			continue
		}
		statuses := slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
		for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			if !bugreport.IsOwnCommand(container.Command) {
				continue
			}
			group.Go(func() error { g.addLog(ctx, pod.Name, container.Name, false); return nil })
			if slices.ContainsFunc(statuses, func(s corev1.ContainerStatus) bool {
				return s.Name == container.Name && s.RestartCount > 0
			}) {
				group.Go(func() error { g.addLog(ctx, pod.Name, container.Name, true); return nil })
			}
		}
	}
	_ = group.Wait() // the archive has the errors
}

func (g *gatherer) addLog(ctx context.Context, pod, container string, previous bool) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	name := "logs/" + pod + "/" + container + map[bool]string{false: ".log", true: ".previous.log"}[previous]
	result := g.clients.Core.CoreV1().Pods(g.systemNamespace).GetLogs(pod,
		&corev1.PodLogOptions{Container: container, Previous: previous, TailLines: &g.lines}).Do(ctx)
	if text, err := result.Raw(); err != nil {
		g.archive.Lacks(name, result.Error()) // has the message of the API server
	} else {
		g.archive.AddText(name, string(text))
	}
}

// addNodes adds what the speakers know about their nodes.
func (g *gatherer) addNodes(ctx context.Context) {
	nodes := g.speakers
	if len(g.only) > 0 {
		nodes = slices.Compact(slices.Sorted(slices.Values(g.only)))
	}
	for some := range slices.Chunk(nodes, nodesAtOnce) {
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		replies, err := kube.Ask[bugreport.Node](ctx, g.clients, some, bugreport.Topic, nil)
		cancel()
		if err != nil {
			g.archive.Lacks(fmt.Sprintf("the tables and checks of %d nodes", len(some)), err)
		}
		for node, reply := range replies {
			if reply.Err != nil {
				g.archive.Lacks("the table and check of node "+node, reply.Err)
			}
			for name, text := range reply.Answer.Files {
				g.archive.AddText("nodes/"+node+path.Clean("/"+name), text)
			}
		}
	}
}
