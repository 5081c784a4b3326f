package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
)

// CalicoStart identifies the last start of Calico on a node, by the time at which Calico reported that it was up. The time is from
// the node's clock, so compare results only for equality. The result is "" if the node is nil, or Calico does not claim to be up.
func CalicoStart(node *corev1.Node) string {
	if node == nil {
		return ""
	}
	i := slices.IndexFunc(node.Status.Conditions, saysCalicoIsUp)
	if i < 0 {
		return ""
	}
	return node.Status.Conditions[i].LastTransitionTime.UTC().Format(time.RFC3339)
}

// saysCalicoIsUp matches the condition that calico-node writes at each start. Other plugins may write theirs only once for a node.
func saysCalicoIsUp(c corev1.NodeCondition) bool {
	return c.Type == corev1.NodeNetworkUnavailable && c.Status == corev1.ConditionFalse && c.Reason == "CalicoIsUp"
}

// calicoAPIs are the API groups in which Calico may store its settings, depending on how it was installed.
var calicoAPIs = []string{"crd.projectcalico.org/v1", "projectcalico.org/v3"}

// ReadCalicoExclusions returns spec.bpfExcludeCIDRsFromNAT of the FelixConfiguration "default". At these addresses Calico's
// eBPF data plane serves neither Services nor NodePorts. Without that object the list is empty.
func ReadCalicoExclusions(ctx context.Context, client rest.Interface) (excluded []netip.Prefix, err error) {
	var felix struct {
		Spec struct {
			Excluded []string `json:"bpfExcludeCIDRsFromNAT"`
		} `json:"spec"`
	}
	for _, api := range calicoAPIs {
		body, err := client.Get().AbsPath("/apis", api, "felixconfigurations/default").SetHeader("Accept", "application/json").DoRaw(ctx)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err == nil {
			err = json.Unmarshal(body, &felix)
		}
		if err != nil {
			return nil, fmt.Errorf("read FelixConfiguration default: %w", err)
		}
		break
	}

	for _, text := range felix.Spec.Excluded {
		if addr, err := netip.ParseAddr(text); err == nil {
			excluded = append(excluded, netip.PrefixFrom(addr, addr.BitLen()))
		} else if prefix, err := netip.ParsePrefix(text); err == nil {
			excluded = append(excluded, prefix)
		}
	}
	return excluded, nil
}
