package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/kube"
)

// apiServerAtLocalhost starts an API server that has a VIP 127.0.0.1 with a spec, or no VIP if the spec is empty.
// The kubeconfig names the server by its host name.
func apiServerAtLocalhost(t *testing.T, spec string) (*httptest.Server, kube.ClientConfig) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if spec == "" || path.Base(r.URL.Path) != "127.0.0.1" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion": "fairlead.dev/v1alpha1", "kind": "VIP", "spec": %s}`, spec)
	}))
	t.Cleanup(server.Close)
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	text := fmt.Sprintf("{current-context: a, contexts: [{name: a, context: {cluster: a}}], clusters: [{name: a, cluster: {server: %q}}]}",
		strings.Replace(server.URL, "127.0.0.1", "localhost", 1))
	if err := os.WriteFile(kubeconfig, []byte("---\n"+text), 0o600); err != nil {
		t.Fatal(err)
	}
	return server, kube.ClientConfig{Kubeconfig: kubeconfig}
}

func TestTheAPIServerIsOKOnlyIfItsAddressIsKnownNotToBeAVIP(t *testing.T) {
	for name, test := range map[string]struct {
		spec   string
		isDown bool
		want   sysctl.State
	}{
		"the address is no VIP":       {"", false, sysctl.OK},
		"the address is reserved":     {`{"address": "127.0.0.1"}`, false, sysctl.OK},
		"another node holds that VIP": {`{"address": "127.0.0.1", "frontends": [{"port": 6443}]}`, false, sysctl.NeedsYou},
		"the API server is down":      {"", true, sysctl.Note},
	} {
		server, client := apiServerAtLocalhost(t, test.spec)
		if test.isDown {
			server.Close()
		}
		if got := new(Layers).CheckAPIServer(t.Context(), client); got.State != test.want {
			t.Errorf("%s: got %+v, want the state %q", name, got, test.want)
		}
	}
}

func TestAVIPOfThisNodeIsFoundWithoutTheAPIServer(t *testing.T) {
	server, client := apiServerAtLocalhost(t, "")
	server.Close()
	want := netip.MustParseAddr("127.0.0.1")
	if got, err := findAPIServerVIP(t.Context(), client, []netip.Addr{want}); got != want || err != nil {
		t.Errorf("got %v and the error %v, want %v", got, err, want)
	}
}

func TestTheAPIServerIsNotCheckedWithoutAKubeconfig(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if got := new(Layers).CheckAPIServer(t.Context(), kube.ClientConfig{}); got.State != sysctl.Note {
		t.Errorf("got %+v, want a note", got)
	}
}
