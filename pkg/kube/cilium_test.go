package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestCiliumSkipsNetfilterUnlessItsSettingsNeedIt(t *testing.T) {
	for name, test := range map[string]struct {
		data map[string]string
		want bool
	}{
		"beside kube-proxy": {map[string]string{"kube-proxy-replacement": "false", "enable-bpf-masquerade": "true"}, false},
		"masquerades by iptables": {
			map[string]string{"kube-proxy-replacement": "true", "enable-ipv4-masquerade": "true"}, false,
		},
		"masquerades by eBPF": {map[string]string{
			"kube-proxy-replacement": "true", "enable-ipv4-masquerade": "true", "enable-bpf-masquerade": "true",
		}, true},
		"does not masquerade": {map[string]string{"kube-proxy-replacement": "true", "enable-ipv4-masquerade": "false"}, true},
		"legacy host routing": {map[string]string{
			"kube-proxy-replacement": "true", "enable-bpf-masquerade": "true", "enable-host-legacy-routing": "true",
		}, false},
		"unknown settings": {nil, true},
	} {
		client := fake.NewClientset()
		if test.data != nil {
			client = fake.NewClientset(&corev1.ConfigMap{
				ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "cilium-config"}, Data: test.data,
			})
		}
		if got, err := ReadCilium(t.Context(), client); got.MaySkipNetfilter() != test.want || err != nil {
			t.Errorf("%s: %+v, error %v", name, got, err)
		}
	}
}

func TestCiliumWithoutConntrack(t *testing.T) {
	client := fake.NewClientset(&corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "cilium-config"},
		Data:       map[string]string{"kube-proxy-replacement": "true", "install-no-conntrack-iptables-rules": "true"},
	})
	if got, err := ReadCilium(t.Context(), client); !got.NoConntrack || !got.ReplacesKubeProxy || err != nil {
		t.Errorf("%+v, error %v", got, err)
	}
}
