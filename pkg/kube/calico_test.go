package kube

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

func TestCalicoExclusionsComeFromEitherAPIGroup(t *testing.T) {
	const felix = `{"spec": {"bpfExcludeCIDRsFromNAT": ["192.0.2.0/28", "2001:db8::1", ""]}}`
	for name, test := range map[string]struct {
		api        string
		otherwise  int
		want       string
		wantsError bool
	}{
		"the manifests":     {"crd.projectcalico.org/v1", http.StatusForbidden, "[192.0.2.0/28 2001:db8::1/128]", false},
		"the v3 CRDs":       {"projectcalico.org/v3", http.StatusNotFound, "[192.0.2.0/28 2001:db8::1/128]", false},
		"another datastore": {"", http.StatusNotFound, "[]", false},
		"an older role":     {"", http.StatusForbidden, "[]", true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/apis/"+test.api+"/felixconfigurations/default" {
				w.WriteHeader(test.otherwise)
				return
			}
			_, _ = fmt.Fprint(w, felix)
		}))
		t.Cleanup(server.Close)

		client := kubernetes.NewForConfigOrDie(&rest.Config{Host: server.URL})
		got, err := ReadCalicoExclusions(t.Context(), client.Discovery().RESTClient())
		if fmt.Sprint(got) != test.want || (err != nil) != test.wantsError {
			t.Errorf("%s: got %v and the error %v, want %s", name, got, err, test.want)
		}
	}
}
