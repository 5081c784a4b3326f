package scripts

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/pkg/election"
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
	client := &http.Client{Transport: p}
	return &kube.Clients{
		Core:     must(kubernetes.NewForConfigAndClient(config, client)),
		Fairlead: must(versioned.NewForConfigAndClient(config, client)),
	}
}

// reachesAPI reports whether packets pass between the process and the API server. The caller holds mu.
func (p *process) reachesAPI() bool {
	if len(p.servers) == 1 && p.servers[0] == p.node { // it needs no network
		return !p.apiDown && !p.node.isCut("api")
	}
	return p.hasAPI() && (p.node == nil || !p.node.isCut("api", "lan", "carrier", "in", "out"))
}

// hasAPI reports whether the control plane works, and the connections lead to a living server. The caller holds mu.
func (w *world) hasAPI() bool {
	dead := len(w.servers) - len(w.livingServers())
	return !w.apiDown && (dead == 0 || 2*dead < len(w.servers)) && !time.Now().Before(w.silentUntil)
}

func (w *world) livingServers() []*node {
	return slices.DeleteFunc(slices.Clone(w.servers), func(n *node) bool { return n.isCut("lan", "carrier", "in", "out") })
}

// loseServer is for a node that is about to lose power. All connections lead to the first living API server, and
// its death leaves them silent for as long as package kube allows. The caller holds mu.
func (w *world) loseServer(n *node) {
	if living := w.livingServers(); len(living) > 0 && living[0] == n {
		w.silentUntil = time.Now().Add(kube.SilenceLimit)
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
			p.count("writes")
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
	answer, err := p.serve(r, k, subresource, p.skewed(body))
	if failure, failed := errors.AsType[*apierrors.StatusError](err); failed {
		status := failure.Status()
		status.APIVersion, status.Kind = "v1", "Status"
		response.StatusCode, answer = int(status.Code), status
	}
	response.Body = io.NopCloser(bytes.NewReader(must(json.Marshal(answer))))
	return response, p.await(ctx, p.reachesAPI)
}

// count notes a cost of a speaker. The caller holds mu.
func (p *process) count(cost string) {
	if p.node != nil {
		p.node.costs[cost]++
	}
}

// skewed gives a Lease the times of the node's wall clock.
func (p *process) skewed(body []byte) []byte {
	var skew time.Duration
	if p.node != nil {
		p.locked(func() { skew = p.node.skew })
	}
	lease := &object{}
	if skew == 0 || lease.UnmarshalJSON(body) != nil || lease.GetKind() != "Lease" {
		return body
	}
	for _, field := range []string{"renewTime", "acquireTime"} {
		check(unstructured.SetNestedField(lease.Object, time.Now().Add(skew).UTC().Format(metav1.RFC3339Micro), "spec", field))
	}
	return must(json.Marshal(lease))
}

func parsePath(path string) (k key, subresource string) {
	words := strings.Split(path, "/")
	words = words[slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "v1") })+1:]
	if len(words) > 2 && words[0] == "namespaces" {
		k.namespace, words = words[1], words[2:]
	}
	words = append(words, "", "")
	k.resource, k.name = words[0], words[1]
	return k, words[2]
}

func (p *process) serve(r *http.Request, k key, subresource string, body []byte) (any, error) {
	switch {
	case kinds[k.resource][0] == "":
		return nil, apierrors.NewBadRequest("the scripts do not know the resource " + k.resource)
	case r.Method == http.MethodGet && k.name == "":
		all, version := p.store.list(k)
		list := emptyOf(k, "List", version)
		list.Object["items"] = slices.DeleteFunc(all, excluding(r.URL.Query()))
		return list.Object, nil
	case r.Method == http.MethodGet:
		return p.store.get(k)
	case r.Method == http.MethodPost && p.store.full.Load():
		return nil, errFull
	case r.Method == http.MethodPost:
		o := &object{}
		check(o.UnmarshalJSON(body))
		if k.resource != "nodes" { // a kubelet registers its Node with a status
			delete(o.Object, "status")
		}
		k.name = o.GetName()
		return p.store.create(k, o)
	case r.Method == http.MethodDelete:
		var options metav1.DeleteOptions
		check(json.Unmarshal(body, &options))
		return p.store.delete(k, options.Preconditions)
	case subresource == "status":
		return p.store.update(k, body, r.Method == http.MethodPatch, onlyStatus)
	}
	return p.store.update(k, body, r.Method == http.MethodPatch, allButStatus)
}

func emptyOf(k key, suffix string, version int) *object {
	o := &object{Object: map[string]any{"apiVersion": kinds[k.resource][0], "kind": kinds[k.resource][1] + suffix}}
	o.SetResourceVersion(strconv.Itoa(version))
	return o
}

// excluding returns a function that reports whether the selectors of a request leave an object out.
func excluding(query url.Values) func(*object) bool {
	byLabel, byField := must(labels.Parse(query.Get("labelSelector"))), must(fields.ParseSelector(query.Get("fieldSelector")))
	return func(o *object) bool {
		node, _, _ := unstructured.NestedString(o.Object, "spec", "nodeName")
		return !byLabel.Matches(labels.Set(o.GetLabels())) ||
			!byField.Matches(fields.Set{"metadata.name": o.GetName(), "spec.nodeName": node})
	}
}

// stream is the body of a watch.
type stream struct {
	bytes.Buffer
	fill func() error // waits for events, and writes them
	stop func()
}

// encodeEvent returns an event of a watch. Most events are of Leases, and protobuf makes them much faster.
func encodeEvent(kind watch.EventType, o *object) []byte {
	if o.GetKind() != "Lease" {
		return must(json.Marshal(map[string]any{"type": kind, "object": o}))
	}
	raw := must(runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), convert[coordinationv1.Lease](o)))
	event := must((&metav1.WatchEvent{Type: string(kind), Object: runtime.RawExtension{Raw: raw}}).Marshal())
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(event))), event...)
}

func (s *stream) Read(data []byte) (int, error) {
	for s.Len() == 0 {
		if s.fill() != nil {
			return 0, io.EOF
		}
	}
	return s.Buffer.Read(data)
}

func (s *stream) Close() error {
	s.stop()
	return nil
}

// eventFor returns what a watch sees of a change. An object that enters or leaves its selectors is added or deleted.
func (c change) eventFor(k key, excludes func(*object) bool) []byte {
	if !k.covers(c.key) {
		return nil
	}
	switch was, is := !excludes(cmp.Or(c.before, c.object)), !excludes(c.object); {
	case was && is:
		return c.event()
	case was:
		return encodeEvent(watch.Deleted, c.object)
	case is:
		return encodeEvent(watch.Added, c.object)
	}
	return nil
}

func (p *process) watch(ctx context.Context, k key, query url.Values) *stream {
	ctx, stop := context.WithCancel(ctx)
	s, excludes := &stream{stop: stop}, excluding(query)
	version, _ := strconv.Atoi(query.Get("resourceVersion"))
	if query.Get("sendInitialEvents") == "true" {
		var all []*object
		all, version = p.store.list(k)
		for _, o := range slices.DeleteFunc(all, excludes) {
			s.Write(encodeEvent(watch.Added, o))
		}
		end := emptyOf(k, "", version)
		end.SetAnnotations(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
		s.Write(encodeEvent(watch.Bookmark, end))
	}
	s.fill = func() error {
		arrives := func() bool {
			return p.reachesAPI() && !time.Now().Before(p.staleUntil) && len(p.store.since(version)) > 0
		}
		if err := p.await(ctx, arrives); err != nil {
			return err
		}
		for _, c := range p.store.since(version) {
			version++
			if event := c.eventFor(k, excludes); event != nil {
				s.Write(event)
				if k.resource == "leases" && c.name != election.RosterName {
					p.locked(func() { p.count("events of other Leases than the roster") })
				}
			}
		}
		return nil
	}
	return s
}
