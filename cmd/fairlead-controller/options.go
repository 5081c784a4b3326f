package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/validation"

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

// errVersion is the result of --version, like pflag.ErrHelp for --help.
var errVersion = errors.New("the version was asked for")

// options has the values of the command line flags.
type options struct {
	client            kube.ClientConfig
	rules             viprequest.Rules
	workers           int
	metricsAddress    string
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
		"spec.loadBalancerClass of the Services to serve")
	flags.BoolVar(&o.rules.Classless, "classless", true,
		"also serve Services of type LoadBalancer without a spec.loadBalancerClass")
	flags.BoolVar(&o.rules.Foreign, "foreign-annotations", true,
		"understand the Service annotations of MetalLB (metallb.io/address-pool, "+
			"loadBalancerIPs, allow-shared-ip), kube-vip (kube-vip.io/loadbalancerIPs) and Cilium "+
			"(lbipam.cilium.io/ips, sharing-key, sharing-cross-namespace)")
	flags.BoolVar(&o.rules.ForeignSharing, "metallb-sharing-across-namespaces", false,
		"let Services of different namespaces share an address if metallb.io/allow-shared-ip "+
			"is equal, like MetalLB; by default, only Services of one namespace can share")
	flags.StringSliceVar(&o.configMapNames, "vip-configmap", nil,
		"ConfigMap (namespace/name) that maps addresses to Services: each key is an address, "+
			"each value names a Service (namespace/service); may be repeated")
	flags.StringSliceVar(&o.configMapNames, "services-configmap", nil,
		"the same as --vip-configmap, by the name of the flag in kube-keepalived-vip")
	flags.StringVar(&o.configMapSelector, "vip-configmap-selector", "",
		"label selector for ConfigMaps in --namespace that map addresses like --vip-configmap")
	flags.IntVar(&o.workers, "workers", controller.DefaultWorkers,
		"number of Services that the controller reconciles at once")
	flags.StringVar(&o.metricsAddress, "metrics-address", ":7474",
		"host:port of /metrics, /healthz and /readyz")
	kube.AddPprofFlag(flags, &o.pprofAddress)
	flags.StringVar(&o.namespace, "namespace", "fairlead-system",
		"namespace of this program, of its Lease, and of the objects that "+
			"--vip-configmap-selector selects")
	kube.AddRetiredFlags(flags)
	flags.BoolVar(&o.leaderElect, "leader-elect", true,
		"elect one replica that works; the other replicas stand by")
	flags.StringVar(&o.identity, "leader-election-identity", "",
		"name of this replica in the Lease; by default the host's name with a random suffix")
	kube.AddLogFlags(flags)
	return flags
}

// parse reads the flags, sets defaults, and validates the result.
func parse(args []string) (*options, error) {
	o := &options{client: kube.ClientConfig{UserAgent: component}}
	flags := o.flags()
	showVersion := flags.Bool("version", false, "print the version and exit")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if *showVersion {
		return nil, errVersion
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: everything is set by flags, see --help",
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
	problems := validation.IsQualifiedName(o.rules.Class)
	switch {
	case len(problems) > 0:
		return fmt.Errorf("--load-balancer-class=%q: %s; write for example %s", o.rules.Class,
			strings.Join(problems, "; "), viprequest.DefaultClass)
	case o.workers < 1:
		return fmt.Errorf("--workers=%d: must be at least 1, for example %d", o.workers,
			controller.DefaultWorkers)
	case o.leaderElect && o.namespace == "":
		return errors.New("--namespace is empty: name the namespace of this pod, or pass " +
			"--leader-elect=false for a single replica")
	}
	return o.client.Validate()
}

// readConfigMaps reads the flags that select ConfigMaps.
func (o *options) readConfigMaps() error {
	for _, text := range o.configMapNames {
		namespace, name, ok := strings.Cut(text, "/")
		if !ok || len(validation.IsDNS1123Label(namespace)) > 0 ||
			len(validation.IsDNS1123Subdomain(name)) > 0 {
			return fmt.Errorf("--vip-configmap=%q: write namespace/name, for example "+
				"fairlead-system/fairlead-vips", text)
		}
		o.configMaps = append(o.configMaps, controller.ConfigMapSource{Namespace: namespace,
			Name: name})
	}
	if o.configMapSelector == "" {
		return nil
	}
	selector, err := labels.Parse(o.configMapSelector)
	if err != nil {
		return fmt.Errorf("--vip-configmap-selector=%q: %w; write for example %s=true",
			o.configMapSelector, err, labelMaps)
	}
	if o.namespace == "" {
		return errors.New("--vip-configmap-selector looks in --namespace, which is empty: name " +
			"the namespace of the ConfigMaps")
	}
	o.configMaps = append(o.configMaps, controller.ConfigMapSource{Namespace: o.namespace,
		Selector: selector})
	return nil
}
