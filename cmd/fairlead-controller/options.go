package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/fairlead/fairlead/cmd/internal/help"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller"
	"github.com/fairlead/fairlead/pkg/kube"
)

// Labels of a ConfigMap.
const (
	// labelMaps with the value "true" marks a ConfigMap in the controller's namespace that maps addresses
	// to Services. The manifests pass the label in `--vip-configmap-selector`.
	labelMaps = "fairlead.dev/vips"
)

const usageHeader = `Allocate addresses for Services of type LoadBalancer. The Deployment
fairlead-controller runs this program. To set flags with Helm, use the value
controller.extraArgs.

Usage:
  fairlead-controller [flags]

Examples:
  # Handle only the Services that have Fairlead's spec.loadBalancerClass
  fairlead-controller --classless=false

Flags:
`

// errVersion is the result of --version, like pflag.ErrHelp for --help.
var errVersion = errors.New("the version was asked for")

// options has the values of the command line flags.
type options struct {
	client            kube.ClientConfig
	rules             viprequest.Rules
	workers           int
	metricsAddress    string
	remoteMetrics     bool
	pprofAddress      string
	namespace         string
	leaderElect       bool
	identity          string
	hostname          string
	configMapNames    []string
	configMapSelector string
	configMaps        []controller.ConfigMapSource
}

// flags returns the flags that set the options.
func (o *options) flags() *pflag.FlagSet {
	flags := pflag.NewFlagSet(component, pflag.ContinueOnError)
	flags.SortFlags = false
	o.client.AddFlags(flags)

	flags.StringVar(&o.rules.Class, "load-balancer-class", viprequest.DefaultClass,
		"handle Services that have this spec.loadBalancerClass")
	flags.BoolVar(&o.rules.Classless, "classless", true,
		"also handle Services of type LoadBalancer that have no spec.loadBalancerClass")
	flags.BoolVar(&o.rules.Foreign, "foreign-annotations", true,
		"accept the Service annotations of MetalLB (metallb.io/address-pool, loadBalancerIPs, allow-shared-ip), kube-vip "+
			"(kube-vip.io/loadbalancerIPs) and Cilium (lbipam.cilium.io/ips, sharing-key, sharing-cross-namespace)")
	flags.BoolVar(&o.rules.ForeignSharing, "metallb-sharing-across-namespaces", false,
		"allow Services in different namespaces to share an address if they have the same metallb.io/allow-shared-ip value, as "+
			"MetalLB does. By default, only Services in the same namespace can share an address")

	flags.StringSliceVar(&o.configMapNames, "vip-configmap", nil,
		"ConfigMap (namespace/name) that maps addresses to Services. Each key is an IP address, and each value is a Service "+
			"(namespace/service). Can be repeated")
	flags.StringSliceVar(&o.configMapNames, "services-configmap", nil,
		"alias of --vip-configmap, for compatibility with kube-keepalived-vip")
	flags.StringVar(&o.configMapSelector, "vip-configmap-selector", "",
		"label selector for ConfigMaps in --namespace that map addresses to Services, in the same format as --vip-configmap")

	flags.IntVar(&o.workers, "workers", controller.DefaultWorkers,
		"number of Services that the controller reconciles concurrently")
	flags.StringVar(&o.metricsAddress, "metrics-address", ":7474",
		"host:port on which to serve /metrics, /healthz and /readyz")
	kube.AddRemoteMetricsFlag(flags, &o.remoteMetrics)
	kube.AddPprofFlag(flags, &o.pprofAddress)

	flags.StringVar(&o.namespace, "namespace", "fairlead-system",
		"namespace of the controller, its leader election Lease, and the ConfigMaps selected by --vip-configmap-selector")
	flags.BoolVar(&o.leaderElect, "leader-elect", true,
		"enable leader election, so that only one replica is active at a time")
	flags.StringVar(&o.identity, "leader-election-identity", "",
		"identity of this replica in the leader election Lease; if empty, the hostname with a random suffix")

	kube.AddLogFlags(flags)
	return flags
}

// usage returns the output of --help.
func usage(flags *pflag.FlagSet) string { return usageHeader + help.Flags(flags, help.Width) }

// parse reads the flags, sets defaults, and validates the result.
func parse(args []string) (*options, error) {
	o := &options{client: kube.ClientConfig{UserAgent: component}}
	flags := o.flags()
	showVersion := flags.Bool("version", false, "print the version and exit")
	flags.Usage = func() { fmt.Print(usage(flags)) }

	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if *showVersion {
		return nil, errVersion
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: the controller only accepts flags, see --help",
			flags.Arg(0))
	}

	if err := o.defaults(); err != nil {
		return nil, err
	}
	return o, o.validate()
}

func (o *options) defaults() error {
	name, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("read the host's name: %w", err)
	}
	o.hostname = name
	if o.identity == "" {
		o.identity = name + "_" + rand.String(8)
	}
	return nil
}

func (o *options) validate() error {
	if err := o.readConfigMaps(); err != nil {
		return err
	}
	problems := content.IsLabelKey(o.rules.Class)
	switch {
	case len(problems) > 0:
		return fmt.Errorf("invalid --load-balancer-class=%q: %s. A valid example is %s", o.rules.Class,
			strings.Join(problems, "; "), viprequest.DefaultClass)
	case o.workers < 1:
		return fmt.Errorf("invalid --workers=%d: must be at least 1, for example %d", o.workers,
			controller.DefaultWorkers)
	case o.leaderElect && o.namespace == "":
		return errors.New("--namespace is empty. Set it to the namespace of this pod, or pass --leader-elect=false if you run a " +
			"single replica")
	}
	return o.client.Validate()
}

// readConfigMaps reads the flags that select ConfigMaps.
func (o *options) readConfigMaps() error {
	for _, text := range o.configMapNames {
		namespace, name, ok := strings.Cut(text, "/")
		if !ok || len(validation.IsDNS1123Label(namespace)) > 0 ||
			len(validation.IsDNS1123Subdomain(name)) > 0 {
			return fmt.Errorf("invalid --vip-configmap=%q: must be namespace/name, for example fairlead-system/fairlead-vips", text)
		}
		o.configMaps = append(o.configMaps, controller.ConfigMapSource{Namespace: namespace,
			Name: name})
	}

	if o.configMapSelector == "" {
		return nil
	}
	selector, err := labels.Parse(o.configMapSelector)
	if err != nil {
		return fmt.Errorf("invalid --vip-configmap-selector=%q: %w. A valid example is %s=true",
			o.configMapSelector, err, labelMaps)
	}
	if o.namespace == "" {
		return errors.New("--vip-configmap-selector requires --namespace. Set --namespace to the namespace of the ConfigMaps")
	}

	o.configMaps = append(o.configMaps, controller.ConfigMapSource{Namespace: o.namespace,
		Selector: selector})
	return nil
}
