package vipspec

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// Facts is what the controller knows about the nodes. The zero value means that no speaker has reported yet. The Lease
// of a stopped speaker counts too, so that a restart changes no VIP.
type Facts struct {
	// NodeSubnets are the subnets that contain the addresses of the Node objects.
	NodeSubnets []netip.Prefix

	// CalicoUsesEBPF is true if a speaker that binds VIPs on its host runs beside Calico's eBPF data plane. The caller of
	// NewFacts must then set Calico.
	CalicoUsesEBPF bool
	Calico         CalicoSettings

	// Each of these fields is true if it is true for at least one speaker.
	anySpeakerReported      bool
	anySpeakerUsesOwnNetns  bool
	kubeProxyUsesIPVS       bool
	ciliumConfigUnknown     bool
	ciliumReplacesKubeProxy bool

	// These fields are false unless Cilium replaces kube-proxy.
	ciliumUsesBPFHostRouting    bool
	ciliumSkipsConntrack        bool // installNoConntrackIptablesRules
	ciliumMayIgnoreSourceRanges bool

	// deletedByKubeProxy has the VIPs whose IPVS services kube-proxy keeps deleting on some node.
	deletedByKubeProxy iprange.Set
	// nodes is empty unless some node is missing a kernel module.
	nodes []nodeKernel
}

type nodeKernel struct {
	labels  labels.Set
	missing model.MissingModule
}

// Report has the labels of a Node, and the parts of its speaker's heartbeat that affect the specs of VIPs.
type Report struct {
	NodeLabels map[string]string
	// Isolated is true if the speaker runs IPVS in a network namespace of its own.
	Isolated          bool
	KubeProxyUsesIPVS bool
	CalicoUsesEBPF    bool
	// DeletedByKubeProxy lists the ranges of VIPs whose IPVS services kube-proxy keeps deleting.
	DeletedByKubeProxy []string
	Cilium             model.Cilium
	MissingModule      model.MissingModule
}

// NewFacts summarizes the reports of all speakers.
func NewFacts(nodeSubnets []netip.Prefix, reports []Report) Facts {
	f := Facts{NodeSubnets: nodeSubnets, anySpeakerReported: len(reports) > 0}

	var deleted []string
	var nodes []nodeKernel
	for _, report := range reports {
		f.anySpeakerUsesOwnNetns = f.anySpeakerUsesOwnNetns || report.Isolated
		f.kubeProxyUsesIPVS = f.kubeProxyUsesIPVS || report.KubeProxyUsesIPVS
		f.addCilium(report.Cilium)

		if !report.Isolated {
			f.CalicoUsesEBPF = f.CalicoUsesEBPF || report.CalicoUsesEBPF
			deleted = append(deleted, report.DeletedByKubeProxy...)
		}
		if _, excluded := report.NodeLabels[corev1.LabelNodeExcludeBalancers]; !excluded {
			nodes = append(nodes, nodeKernel{report.NodeLabels, report.MissingModule})
		}
	}

	f.deletedByKubeProxy, _ = iprange.Parse(model.Distinct(deleted)) // an invalid entry is no evidence
	if slices.ContainsFunc(nodes, func(n nodeKernel) bool { return n.missing.Module != "" }) {
		f.nodes = nodes
	}
	return f
}

func (f *Facts) addCilium(cilium model.Cilium) {
	f.ciliumConfigUnknown = f.ciliumConfigUnknown || cilium.Unread
	if cilium.ReplacesKubeProxy {
		f.ciliumReplacesKubeProxy = true
		f.ciliumUsesBPFHostRouting = f.ciliumUsesBPFHostRouting || (cilium.HostRouting && !cilium.IPsec)
		f.ciliumSkipsConntrack = f.ciliumSkipsConntrack || cilium.NoConntrack
		f.ciliumMayIgnoreSourceRanges = f.ciliumMayIgnoreSourceRanges || !cilium.AppliesSourceRanges
	}
}

// DependOnNodeLabels reports whether an edit of a Node's labels can change a fallback.
func (f *Facts) DependOnNodeLabels() bool { return len(f.nodes) > 0 }

// kernels describes the nodes that may hold a VIP. The zero value means that no node is known to be missing a module.
type kernels struct {
	// withMaglev counts the nodes that have the scheduler mh.
	withMaglev        int
	anyHasNoScheduler bool
	// otherScheduler is a scheduler of a node that does not have mh, or "".
	otherScheduler v1alpha1.Scheduler
}

func (f *Facts) kernelsOf(nodeSelector *metav1.LabelSelector) (k kernels) {
	if len(f.nodes) == 0 {
		return k
	}
	selector, err := metav1.LabelSelectorAsSelector(cmp.Or(nodeSelector, &metav1.LabelSelector{}))
	if err != nil {
		return k // no node can hold the VIP
	}

	for _, node := range f.nodes {
		switch instead := v1alpha1.Scheduler(node.missing.Instead); {
		case !selector.Matches(node.labels):
		case node.missing.Module == "":
			k.withMaglev++
		case slices.Contains(v1alpha1.Schedulers, instead):
			k.otherScheduler = cmp.Or(k.otherScheduler, instead)
		default:
			k.anyHasNoScheduler = true
		}
	}
	return k
}
