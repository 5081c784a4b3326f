package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
)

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
