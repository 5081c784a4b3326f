package kube

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// restoredServer is an API server at resource version 100 whose watches send no events. It rejects the first list, like
// a server that is still starting.
func restoredServer(t *testing.T, listed chan<- string) *Clients {
	t.Helper()
	var started atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case isWatch(r):
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case r.URL.Query().Has("resourceVersion"):
			listed <- r.URL.RawQuery
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(http.StatusGatewayTimeout)
		case !started.Swap(true):
			w.WriteHeader(http.StatusForbidden)
		default:
			fmt.Fprint(w, `{"metadata": {"resourceVersion": "100"}}`)
			listed <- r.URL.RawQuery
		}
	}))
	t.Cleanup(server.Close)
	clients, err := NewLeaseClients(RetryWatches(&rest.Config{Host: server.URL}))
	if err != nil {
		t.Fatal(err)
	}
	return clients
}

func TestOnlyAWatchFromTheFutureEnds(t *testing.T) {
	for from, ends := range map[string]bool{"99": false, "100": false, "101": true} {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			listed := make(chan string, 1)
			nodes := restoredServer(t, listed).Core.CoreV1().Nodes()
			events, err := nodes.Watch(t.Context(), metav1.ListOptions{ResourceVersion: from, FieldSelector: "metadata.name=n1"})
			if err != nil {
				t.Fatal(err)
			}
			defer events.Stop()
			if query := <-listed; query != "fieldSelector=metadata.name%3Dn1&limit=1" {
				t.Errorf("the check asks for %s", query)
			}
			patience := 200 * time.Millisecond
			if ends {
				patience = time.Minute
			}
			select {
			case event := <-events.ResultChan():
				if !ends || event.Type != watch.Error {
					t.Errorf("got event %v", event)
				}
			case <-time.After(patience):
				if ends {
					t.Error("the watch stays silent")
				}
			}
		})
	}
}

func TestAListFromTheFutureIsNotRepeated(t *testing.T) {
	listed := make(chan string, 20)
	_, err := restoredServer(t, listed).Core.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{ResourceVersion: "101"})
	if err == nil || len(listed) != 1 {
		t.Errorf("%d lists ended with %v, want one with an error", len(listed), err)
	}
}

func TestRestoredVIPsAreRelevant(t *testing.T) {
	vip := func(number, pool string) *v1alpha1.VIP {
		return &v1alpha1.VIP{ResourceVersion: number, Spec: v1alpha1.VIPSpec{Pool: pool}}
	}
	if !isRelevant(vip("10", "a"), vip("9", "a")) {
		t.Error("an earlier status is ignored")
	}
	if !isRelevant(vip("10", "a"), vip("11", "b")) {
		t.Error("another spec of the same generation is ignored")
	}
}
