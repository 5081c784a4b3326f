package convert

import "testing"

func TestCiliumsConfigMapSaysWhetherARouteNeedsBackends(t *testing.T) {
	const input = `{apiVersion: cilium.io/v2, kind: CiliumLoadBalancerIPPool, metadata: {name: edge},
  spec: {blocks: [{cidr: 198.51.100.0/24}]}}
---
{apiVersion: cilium.io/v2, kind: CiliumBGPAdvertisement, metadata: {name: all},
  spec: {advertisements: [{advertisementType: Service, service: {addresses: [LoadBalancerIP]}, selector: {}}]}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: cilium-config, namespace: kube-system}
data:
  routing-mode: tunnel
  `
	for setting, want := range map[string]bool{
		"": false, `enable-no-service-endpoints-routable: "true"`: false,
		`enable-no-service-endpoints-routable: "false"`: true,
	} {
		result, err := Convert(Input{"the test", []byte(input + setting)})
		if err != nil || len(result.Notes) > 0 || result.Pools[0].Spec.WithdrawWithoutBackends != want {
			t.Errorf("with %q: %+v, error %v, want withdrawWithoutBackends: %t", setting, result, err, want)
		}
	}
}
