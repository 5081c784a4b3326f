package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

// With a local clock that is wrong by an hour, either every speaker would look dead or none.
func TestTimesUseTheAPIServerClock(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		http.Error(w, "no", http.StatusForbidden)
	}))
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "config")
	kubeconfig := `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "` + server.URL + `"}}]
contexts: [{name: a, context: {cluster: c, namespace: shop}}, {name: b, context: {cluster: c}}]
current-context: b
`
	if err := os.WriteFile(file, []byte(kubeconfig), 0o600); err != nil {
		t.Fatal(err)
	}
	var conn connection
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	conn.addFlags(flags)
	if err := flags.Parse([]string{"--kubeconfig", file, "--context", "a"}); err != nil {
		t.Fatal(err)
	}
	reader, err := conn.connect()
	if err != nil {
		t.Fatal(err)
	}
	if conn.serverHost != "127.0.0.1" {
		t.Errorf("the API server's host is %q, want that of %s", conn.serverHost, server.URL)
	}
	if conn.namespace != "shop" {
		t.Errorf("namespace %q is not the one of the context", conn.namespace)
	}
	if _, err := reader.Facts(t.Context()); err == nil ||
		!strings.Contains(err.Error(), "read VIPs") {
		t.Errorf("%v", err)
	}
	if ahead := time.Until(conn.now()); ahead < 59*time.Minute || ahead > 61*time.Minute {
		t.Errorf("the clock of the API server is %v ahead of the local clock, want an hour", ahead)
	}
}
