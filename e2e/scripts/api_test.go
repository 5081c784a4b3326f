package scripts

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/pkg/generated/clientset/versioned"
	"github.com/fairlead/fairlead/pkg/kube"
)

// kinds has the apiVersion and the kind of each resource.
var kinds = map[string][2]string{
	"nodes": {"v1", "Node"}, "namespaces": {"v1", "Namespace"}, "services": {"v1", "Service"}, "pods": {"v1", "Pod"},
	"configmaps": {"v1", "ConfigMap"}, "secrets": {"v1", "Secret"}, "events": {"v1", "Event"},
	"daemonsets": {"apps/v1", "DaemonSet"}, "deployments": {"apps/v1", "Deployment"},
	"endpointslices": {"discovery.k8s.io/v1", "EndpointSlice"}, "leases": {"coordination.k8s.io/v1", "Lease"},
	"servicecidrs": {"networking.k8s.io/v1", "ServiceCIDR"},
	"vips":         {"fairlead.dev/v1alpha1", "VIP"}, "vippools": {"fairlead.dev/v1alpha1", "VIPPool"},
	"bgppeers": {"fairlead.dev/v1alpha1", "BGPPeer"},
}

// administrator is the process that plays a story. Its writes are never slow, because the client would wait with it.
const administrator = "administrator"

// apiDelay is the time of a request on its way to the API server.
const apiDelay = 2 * time.Millisecond

// clients returns real clients whose requests reach the store.
func (p *process) clients() *kube.Clients {
	config := &rest.Config{Host: "http://api.invalid", QPS: -1}
	config.ContentType = "application/json"
	client := &http.Client{Transport: kube.NoticeRestores(p)}
	return &kube.Clients{
		Core:     must(kubernetes.NewForConfigAndClient(config, client)),
		Fairlead: must(versioned.NewForConfigAndClient(config, client)),
	}
}

// reachesAPI reports whether packets pass between the process and the API server. The caller holds mu.
func (p *process) reachesAPI() bool {
	if len(p.controlPlaneNodes) == 1 && p.controlPlaneNodes[0] == p.node { // it needs no network
		return !p.apiDown && !p.node.isCut("api")
	}
	return p.hasAPI() && (p.node == nil || !p.node.isCut("api", "lan", "carrier", "in", "out"))
}

// hasAPI reports whether the control plane works, and the connections lead to a living server. The caller holds mu.
func (w *world) hasAPI() bool {
	dead := len(w.controlPlaneNodes) - len(w.liveAPIServers())
	return !w.apiDown && (dead == 0 || 2*dead < len(w.controlPlaneNodes)) && !time.Now().Before(w.apiSilentUntil)
}

func (w *world) liveAPIServers() []*node {
	return slices.DeleteFunc(slices.Clone(w.controlPlaneNodes), func(n *node) bool { return n.isCut("lan", "carrier", "in", "out") })
}

// failAPIServer is for a node that is about to lose power. All connections lead to the first living API server, and
// its death leaves them silent for as long as package kube allows. The caller holds mu.
func (w *world) failAPIServer(n *node) {
	if living := w.liveAPIServers(); len(living) > 0 && living[0] == n {
		w.apiSilentUntil = time.Now().Add(kube.SilenceLimit)
		time.AfterFunc(kube.SilenceLimit, w.notify)
	}
}

// RoundTrip serves a request. While the way is cut, the request and its answer wait.
func (p *process) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, body := r.Context(), []byte(nil)
	if r.Body != nil {
		body = must(io.ReadAll(r.Body))
	}
	delay := apiDelay
	p.locked(func() {
		if r.Method != http.MethodGet && p.name != administrator {
			delay += p.writeDelay
			p.countCost("writes")
		}
	})
	if err := errors.Join(sleep(ctx, delay), p.await(ctx, p.reachesAPI)); err != nil {
		return nil, err
	}
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}}
	k, subresource := parsePath(r.URL.Path)
	if kinds[k.resource][0] != "" && r.URL.Query().Get("watch") == "true" {
		response.Body = p.watch(ctx, k, r.URL.Query())
		if k.resource == "leases" {
			response.Header.Set("Content-Type", runtime.ContentTypeProtobuf+";stream=watch")
		}
		return response, nil
	}
	answer, err := p.serve(r, k, subresource, p.applyClockSkew(body))
	if failure, failed := errors.AsType[*apierrors.StatusError](err); failed {
		status := statusOf(failure)
		response.StatusCode, answer = int(status.Code), status
	}
	response.Body = io.NopCloser(bytes.NewReader(must(json.Marshal(answer))))
	return response, p.await(ctx, p.reachesAPI)
}

// countCost notes a cost of a speaker. The caller holds mu.
func (p *process) countCost(cost string) {
	if p.node != nil {
		p.node.costs[cost]++
	}
}

// applyClockSkew gives a Lease the times of the node's wall clock.
func (p *process) applyClockSkew(body []byte) []byte {
	var skew time.Duration
	if p.node != nil {
		p.locked(func() { skew = p.node.clockSkew })
	}
	lease := &object{}
	if skew == 0 || lease.UnmarshalJSON(body) != nil || lease.GetKind() != "Lease" {
		return body
	}
	for _, field := range []string{"renewTime", "acquireTime"} {
		mustSucceed(unstructured.SetNestedField(lease.Object, time.Now().Add(skew).UTC().Format(metav1.RFC3339Micro), "spec", field))
	}
	return must(json.Marshal(lease))
}

func parsePath(path string) (k objectKey, subresource string) {
	words := strings.Split(path, "/")
	words = words[slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "v1") })+1:]
	if len(words) > 2 && words[0] == "namespaces" {
		k.namespace, words = words[1], words[2:]
	}
	words = append(words, "", "")
	k.resource, k.name = words[0], words[1]
	return k, words[2]
}

func (p *process) serve(r *http.Request, k objectKey, subresource string, body []byte) (any, error) {
	switch {
	case kinds[k.resource][0] == "":
		return nil, apierrors.NewBadRequest("the scripts do not know the resource " + k.resource)
	case r.Method == http.MethodGet && k.name == "":
		if err := p.awaitVersion(r.Context(), r.URL.Query()); err != nil {
			return nil, err
		}
		all, version := p.store.list(k)
		list := emptyObject(k, "List", version)
		list.Object["items"] = slices.DeleteFunc(all, selectorExcludes(r.URL.Query()))
		return list.Object, nil
	case r.Method == http.MethodGet:
		return p.store.get(k)
	case r.Method == http.MethodPost && p.store.full.Load():
		return nil, errFull
	case r.Method == http.MethodPost:
		o := &object{}
		mustSucceed(o.UnmarshalJSON(body))
		if k.resource != "nodes" { // a kubelet registers its Node with a status
			delete(o.Object, "status")
		}
		k.name = o.GetName()
		return p.store.create(k, o)
	case r.Method == http.MethodDelete:
		var options metav1.DeleteOptions
		mustSucceed(json.Unmarshal(body, &options))
		return p.store.delete(k, options.Preconditions)
	case subresource == "status":
		return p.store.update(k, body, r.Method == http.MethodPatch, onlyStatus)
	}
	return p.store.update(k, body, r.Method == http.MethodPatch, allButStatus)
}

func emptyObject(k objectKey, suffix string, version int) *object {
	o := &object{Object: map[string]any{"apiVersion": kinds[k.resource][0], "kind": kinds[k.resource][1] + suffix}}
	o.SetResourceVersion(strconv.Itoa(version))
	return o
}

// selectorExcludes returns a function that reports whether the selectors of a request leave an object out.
func selectorExcludes(query url.Values) func(*object) bool {
	byLabel, byField := must(labels.Parse(query.Get("labelSelector"))), must(fields.ParseSelector(query.Get("fieldSelector")))
	return func(o *object) bool {
		node, _, _ := unstructured.NestedString(o.Object, "spec", "nodeName")
		kind, _, _ := unstructured.NestedString(o.Object, "involvedObject", "kind")
		name, _, _ := unstructured.NestedString(o.Object, "involvedObject", "name")
		return !byLabel.Matches(labels.Set(o.GetLabels())) || !byField.Matches(fields.Set{
			"metadata.name": o.GetName(), "spec.nodeName": node, "involvedObject.kind": kind, "involvedObject.name": name,
		})
	}
}

// awaitVersion waits in vain if a list must have a version from before a restore.
func (p *process) awaitVersion(ctx context.Context, query url.Values) *apierrors.StatusError {
	version, _ := strconv.Atoi(query.Get("resourceVersion"))
	if p.store.rejectFutureVersion(version) != nil {
		_ = sleep(ctx, freshnessWait) // nobody reads the answer to a cancelled request
	}
	return p.store.rejectFutureVersion(version)
}

func statusOf(failure *apierrors.StatusError) *metav1.Status {
	status := failure.Status()
	status.APIVersion, status.Kind = "v1", "Status"
	return &status
}
