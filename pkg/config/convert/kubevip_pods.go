package convert

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	goyaml "go.yaml.in/yaml/v3"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/version"
)

// kubeVIPPods is a DaemonSet or a Pod of kube-vip.
type kubeVIPPods struct {
	from *object
	pod  *node
	// env and args are synthetic YAML nodes, with a field for each environment variable and for each command-line flag.
	env, args *node
	// hasPool is true once the conversion has produced a pool whose addresses these pods announce.
	hasPool bool
}

// kubeVIPContainer returns kube-vip's container in a Pod or DaemonSet, or nil if it is another program.
func kubeVIPContainer(o *object) *node {
	pod := o.peek("spec")
	if o.Kind == "DaemonSet" {
		pod = pod.peek("template").peek("spec")
	} else if o.Kind != "Pod" {
		return nil
	}
	switches := []string{"vip_arp", "bgp_enable", "cp_enable", "svc_enable"}
	for _, container := range pod.peek("containers").children {
		image := container.peek("image").value
		image, _, _ = strings.Cut(image[strings.LastIndex(image, "/")+1:], ":")
		if image == "kube-vip" || slices.ContainsFunc(container.peek("env").children, func(variable *node) bool {
			return slices.Contains(switches, variable.peek("name").value)
		}) {
			return container
		}
	}
	return nil
}

// readKubeVIPPods reads kube-vip's settings from a DaemonSet or Pod. It ignores the generic Kubernetes fields, such as
// image and volumes.
func readKubeVIPPods(o *object) *kubeVIPPods {
	container := kubeVIPContainer(o)
	k := &kubeVIPPods{from: o, pod: container.parent.parent}

	if o.Kind == "DaemonSet" {
		ignoreFieldsOf[appsv1.DaemonSetSpec](o.get("spec"), "template")
		o.get("spec.template.metadata").ignore()
	}
	ignoreFieldsOf[corev1.PodSpec](k.pod, "containers", "nodeSelector", "affinity")
	ignoreFieldsOf[corev1.Container](container, "command", "args", "env", "envFrom")
	for _, other := range container.parent.children {
		if other != container {
			other.noteValue(other.peek("name").value, "is not the kube-vip container", "it is not converted")
		}
	}

	// Notes name a variable as env.NAME, and a flag as args.--NAME.
	k.env, k.args = o.add("env", ""), o.add("args", "")
	k.env.kind = goyaml.MappingNode
	k.args.kind = goyaml.MappingNode
	k.readVariables(container.get("env").items())
	k.readFlags(slices.Concat(container.get("command").items(), container.get("args").items()))
	return k
}

func (k *kubeVIPPods) readVariables(variables []*node) {
	last := map[string]*node{}
	for _, variable := range variables {
		name := variable.get("name").text()
		if earlier := last[name]; earlier != nil {
			earlier.name += " (replaced by a later one)"
		}
		last[name] = k.env.add(name, variable.get("value").text())
		from := variable.get("valueFrom")
		// A variable with valueFrom gets a note below, because its value is not in the input. The variables for the
		// node's name and the BGP router ID are exempt, because Fairlead's speaker finds those values itself.
		from.ignore()
		if from.isSet() && name != "vip_nodename" && name != "bgp_routerid" {
			last[name].noteValue("", "uses valueFrom, so its value is not in the input",
				"replace valueFrom with the literal value, and convert again. Do not do this for passwords")
		}
	}
}

// readFlags reads --NAME, --NAME=VALUE and --NAME VALUE.
func (k *kubeVIPPods) readFlags(words []*node) {
	for i := 0; i < len(words); i++ {
		word := words[i].text()
		isProgram := i == 0 && strings.HasSuffix(word, "kube-vip")
		if word == "manager" || isProgram {
			continue
		}

		name, value, hasValue := strings.Cut(word, "=")
		if !strings.HasPrefix(name, "-") || strings.ContainsAny(name, " \n") {
			k.args.add(index(i), word)
			continue
		}
		if !hasValue {
			value = "true"
			if i+1 < len(words) && isValueOfFlag(name, words[i+1].value) {
				i++
				value = words[i].text()
			}
		}
		k.args.add(name, value)
	}
}

// isValueOfFlag reports whether the word after a flag is the flag's value. Only a secret may start with a dash.
func isValueOfFlag(flag, word string) bool {
	return word != "manager" && (!strings.HasPrefix(word, "-") || secretName.MatchString(flag))
}

// setting returns the environment variable if it is set, and otherwise the flag. kube-vip has the same precedence.
func (k *kubeVIPPods) setting(variable, flag string) *node {
	n, given := k.env.get(variable), k.args.get("--"+flag)
	if given.isSet() && !n.isSet() {
		return given
	}
	return n
}

// isOn parses a boolean as kube-vip does. An invalid value is not marked as used, so it gets a note.
func isOn(n *node) bool {
	on, err := strconv.ParseBool(n.value)
	n.used = n.used || err == nil
	return on
}

// kubeVIPIgnored lists the kube-vip settings that are dropped without a note. They configure kube-vip's own election,
// logs and metrics, or are defaults in the manifests that kube-vip generates. A setting that maps to nil is always
// dropped. A setting that maps to a list is dropped only if its value is in the list.
var kubeVIPIgnored = map[string][]string{
	"vip_leaderelection": nil, "svc_election": nil, "vip_leasename": nil, "svc_leasename": nil,
	"cp_namespace": nil, "vip_nodename": nil, "vip_loglevel": nil, "prometheus_server": nil,
	"--leaderElection": nil, "--servicesElection": nil, "--inCluster": nil,
	"--prometheusHTTPServer": nil, "--log": nil,
	// These egress settings are not needed. For example, egress_servicecidr exempts connections to Services from
	// egress, and Fairlead always exempts those.
	"egress_servicecidr": nil, "egress_withnftables": nil, "egress_clean": nil, "EGRESS_CLEAN": nil,

	"vip_leaseduration": {"5", "15"}, "vip_renewdeadline": {"3", "10"}, "vip_retryperiod": {"1", "2"},
	"vip_cidr": {"32", "128", "32,128"}, "vip_subnet": {"32", "/32", "128", "/128", "32,128"},
	"dns_mode": {"first"}, "dhcp_mode": {"ipv4"}, "port": {"6443"}, "lb_port": {"6443"},
	"lb_fwdmethod": {"local"}, "bgp_as": {"65000"}, "bgp_peeras": {"65000"},
}

// convert converts the BGP peers of the kube-vip pods, and adds notes about their control plane settings. It reports
// whether the pods announce Services.
func (k *kubeVIPPods) convert() bool {
	for _, setting := range slices.Concat(k.env.children, k.args.children) {
		if values, usual := kubeVIPIgnored[setting.name]; usual {
			setting.ignore(values...)
		}
		if !setting.isSecret() {
			setting.ignore("false") // all of kube-vip's boolean settings default to false
		}
	}

	services := k.setting("svc_enable", "services")
	controlPlane := k.setting("cp_enable", "controlplane")
	if isOn(controlPlane) {
		k.noteControlPlane(controlPlane)
	}
	if balances := k.setting("lb_enable", "enableLoadBalancer"); isOn(balances) {
		balances.note("enables load balancing for the API servers, which is not converted", "this does not affect Services. "+
			version.LinkDocs("To load balance the API servers, run fairlead-lb with the field \"controlPlane\" (docs/tasks/control-plane.md)"))
	}

	if !isOn(services) && (services.isSet() || isOn(controlPlane)) {
		k.setting("vip_arp", "arp").ignore()
		k.setting("vip_interface", "interface").ignore()
		k.pod.get("nodeSelector").ignore()
		k.pod.get("affinity").ignore()
		k.from.noteObject("does not announce Services, because svc_enable is not true", "its settings are not converted")
		return false
	}
	if k.byBGP() {
		k.convertRouters()
	}
	return true
}

func (k *kubeVIPPods) byBGP() bool { return isOn(k.setting("bgp_enable", "bgp")) }

func (k *kubeVIPPods) noteControlPlane(enabled *node) {
	field := enabled
	for _, address := range []*node{k.setting("vip_address", "vip"), k.setting("address", "address")} {
		if address.isSet() {
			field = address
		}
	}
	remedy := "the control plane VIP is not converted. Keep kube-vip running for this VIP with svc_enable set to false, " +
		version.LinkDocs("or move the VIP to fairlead-lb first (docs/tasks/control-plane.md)")
	if k.byBGP() {
		remedy += ". A router accepts only one session from each node, so kube-vip and Fairlead cannot both use BGP on the same node"
	}
	field.note("configures the API server's VIP (cp_enable), which stops working when you remove kube-vip", remedy)
}

// These labels mark control plane nodes. labelControlPlane replaced labelMaster in Kubernetes 1.20.
const (
	labelControlPlane = "node-role.kubernetes.io/control-plane"
	labelMaster       = "node-role.kubernetes.io/master"
)

// nodes returns the selectors of the nodes on which kube-vip runs, and the input fields that they come from.
func (k *kubeVIPPods) nodes() (selectors []metav1.LabelSelector, limits []*node) {
	labels := k.pod.get("nodeSelector")
	required := k.pod.get("affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution")
	// Skip the node selector terms that use the operator Gt or Lt, which label selectors do not support. The skipped
	// terms are not marked as used, so they get a note later. The same happens to matchFields.
	selectors = validSelectors(slices.DeleteFunc(slices.Clone(required.get("nodeSelectorTerms").items()),
		func(term *node) bool {
			return slices.ContainsFunc(term.peek("matchExpressions").children, func(r *node) bool {
				return slices.Contains([]string{"Gt", "Lt"}, r.peek("operator").value)
			})
		})...)

	hasLabel := func(key string) func(metav1.LabelSelector) bool {
		return func(s metav1.LabelSelector) bool {
			return requirementsOf(s).implies(requirements{{Key: key, Operator: metav1.LabelSelectorOpExists}})
		}
	}
	if len(selectors) == 2 && slices.ContainsFunc(selectors, hasLabel(labelControlPlane)) {
		selectors = slices.DeleteFunc(selectors, func(s metav1.LabelSelector) bool {
			return hasLabel(labelMaster)(s) && !hasLabel(labelControlPlane)(s)
		})
	}

	if len(selectors) == 0 {
		selectors = []metav1.LabelSelector{{}}
	}
	for i := range selectors {
		selectors[i].MatchLabels = labelsOf(labels)
	}

	for _, label := range []string{labelControlPlane, labelMaster} {
		if slices.ContainsFunc(selectors, hasLabel(label)) {
			k.from.noteObject("runs on control plane nodes, so the converted objects select nodes with the label "+label,
				"on kubeadm clusters, these nodes do not announce VIPs because they have the label "+
					"node.kubernetes.io/exclude-from-external-load-balancers. Remove that label, or remove the node selectors")
		}
	}
	if k.from.Kind == "Pod" {
		k.from.noteObject("is a single Pod, so the input does not show which other "+
			"nodes run kube-vip", "set spec.nodeSelector in the converted objects")
	}
	return selectors, []*node{required, labels}
}

// applyToPool sets a pool's announcement modes (Layer 2, BGP), node selector and interface from kube-vip's settings.
func (k *kubeVIPPods) applyToPool(d *poolDraft) {
	k.hasPool = true
	selectors, limits := k.nodes()
	d.selectNodes(limits[0], selectors)
	d.limits = append(d.limits, limits...)
	d.spec.ClusterNetworks = podNetworks(k.env.get("egress_podcidr"))

	onLAN := isOn(k.setting("vip_arp", "arp"))
	if k.byBGP() {
		d.spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		if onLAN {
			d.spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP}
		}
	}

	own := k.setting("vip_servicesinterface", "serviceInterface")
	common := k.setting("vip_interface", "interface")
	// Convert the interface setting only if kube-vip announces with ARP. Without ARP, kube-vip only uses the interface
	// as a place to add the addresses, and Fairlead has its own device for that.
	if name := cmp.Or(own.text(), common.text()); name != "" && onLAN {
		if !own.isSet() {
			own = common
		}
		d.spec.Interfaces = kubeVIPInterfaces(own)
	}
}

// podNetworks parses a comma-separated list of CIDRs.
func podNetworks(list *node) (networks []v1alpha1.Network) {
	for text := range strings.FieldsSeq(strings.ReplaceAll(list.text(), ",", " ")) {
		network, err := v1alpha1.Network(text).Parse()
		if err != nil {
			list.note("is not a list of CIDRs", "add the pod CIDRs to spec.clusterNetworks of the VIPPool")
			return nil
		}
		networks = append(networks, v1alpha1.Network(network.String()))
	}
	return networks
}

func (k *kubeVIPPods) noteNoPool() {
	remedy := "add the ConfigMap kubevip to the input and convert again, or create a VIPPool"
	k.setting("vip_arp", "arp").ignore()
	if k.byBGP() {
		remedy += " with spec.announce set to [BGP]"
	}
	k.from.noteObject("announces Services, but the input has no address ranges for them", remedy)
	for _, field := range []*node{k.pod.get("nodeSelector"), k.pod.get("affinity.nodeAffinity")} {
		if field.isSet() && !k.byBGP() { // with BGP, the selectors were converted into the BGPPeers
			field.note("selects nodes, but the input has no pool to apply the selector to", "set it in spec.nodeSelector of your VIPPool")
		}
	}
}
