package stories

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	runtimeschema "k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"
)

// objectSettings are the settings of an object, by their paths. They are nil if the object does not exist.
type objectSettings map[string]string

// Ports returns the port of a Service, and the last port of its range. They differ between Services, so that these can share a VIP.
func Ports(service string) (port, lastOfRange uint16) {
	i := uint16(service[0] - 'a')
	return 8080 + i, 10009 + 10*i
}

const (
	maintenanceLabel = "fairlead.dev/maintenance"
	earlierAddresses = "fairlead.dev/allocated-addresses"
	// otherPool exists only while the objects arrive. No Service had one of its addresses.
	otherPool = "other-pool"
)

// objectsOf returns the objects that some events ask for.
func objectsOf(site Site, nodes []string, events []Event) map[string]objectSettings {
	all := map[string]objectSettings{"pool": {}}
	if site.BGP() {
		all["peer"] = objectSettings{}
	}
	for _, node := range nodes {
		all[node] = objectSettings{}
	}
	for _, e := range events {
		switch object := all[e.Target]; {
		case e.Kind == "service", e.Kind == "create":
			all[e.Target] = objectSettings{}
		case object == nil:
		case e.Kind == "set":
			path, value, _ := strings.Cut(e.Detail, " ")
			object[path] = value
		case e.Kind == "cordon", e.Kind == "drain":
			object["unschedulable"] = "true"
		case e.Kind == "maintenance":
			object[maintenanceLabel] = "true"
		case e.Kind == "delete", e.Kind == "delete-node":
			delete(all, e.Target)
		}
	}
	fillPoolDefaults(all["pool"])
	return all
}

// fillPoolDefaults adds the fields that others need, and drops those that the CRD would refuse.
func fillPoolDefaults(pool objectSettings) {
	kind := pool["backends.kind"]
	if kind != "Nodes" && kind != "NodePort" {
		delete(pool, "backends.nodeSelector")
		delete(pool, "backends.weights")
	}
	if kind == "Nodes" {
		pool["backends.port"] = "8080"
	}
	if kind == "Static" {
		pool["backends.addresses"] = "$SERVER"
	}
	if slices.ContainsFunc(slices.Collect(maps.Keys(pool)), func(path string) bool { return strings.HasPrefix(path, "healthCheck.") }) {
		pool["healthCheck.intervalSeconds"] = "1"
		pool["healthCheck.timeoutSeconds"] = "1"
	}
}

// objectWriter writes the objects of a story.
type objectWriter struct {
	site   Site
	layout Layout
	api    dynamic.Interface
	// deletedNodes has the Nodes as they were, for their return.
	deletedNodes map[string]*unstructured.Unstructured
}

func (a *objectWriter) resource(group, version, name string) dynamic.NamespaceableResourceInterface {
	return a.api.Resource(runtimeschema.GroupVersionResource{Group: group, Version: version, Resource: name})
}

// baseManifest returns the resource of an object, and its text without settings.
func (a *objectWriter) baseManifest(name string) (dynamic.ResourceInterface, string) {
	switch {
	case name == "pool":
		return a.resource("fairlead.dev", "v1alpha1", "vippools"),
			"{apiVersion: fairlead.dev/v1alpha1, kind: VIPPool, spec: {addresses: $POOL, announce: [" + a.site.Announce + "]}}"
	case name == otherPool:
		return a.resource("fairlead.dev", "v1alpha1", "vippools"),
			"{apiVersion: fairlead.dev/v1alpha1, kind: VIPPool, spec: {addresses: " + a.yamlList([2]string{"198.18.0.16/28", "2001:db8:e::10/124"}) + "}}"
	case name == "peer":
		return a.resource("fairlead.dev", "v1alpha1", "bgppeers"),
			`{apiVersion: fairlead.dev/v1alpha1, kind: BGPPeer, spec: {localASN: 64512, addresses: ["` + a.layout.Router + `"]}}`
	case isNode(name):
		return a.resource("", "v1", "nodes"), "{apiVersion: v1, kind: Node, metadata: {labels: {}}, spec: {}}"
	}
	policy := "SingleStack"
	if a.site.Families == "dual" {
		policy = "RequireDualStack"
	}
	return a.resource("", "v1", "services").Namespace("default"), fmt.Sprintf(`{apiVersion: v1, kind: Service,
  metadata: {annotations: {fairlead.dev/pool: pool}}, spec: {type: LoadBalancer, selector: {app: %s}, ipFamilyPolicy: %s,
  ipFamilies: %s, ports: [{name: tcp, port: $PORT, targetPort: $PORT, nodePort: $NODE_PORT}]}}`, name, policy, a.yamlList([2]string{"IPv4", "IPv6"}))
}

func isNode(name string) bool { return name[0] == 'n' }

// yamlList returns the entries of the site's families in YAML.
func (a *objectWriter) yamlList(both [2]string) string {
	return `["` + strings.Join(a.filterByFamily(both), `", "`) + `"]`
}

func (a *objectWriter) filterByFamily(both [2]string) []string {
	return map[string][]string{"ipv4": both[:1], "ipv6": both[1:], "dual": both[:]}[a.site.Families]
}

// earlierAddressesOf returns what a Service had before a migration. These are not the first free addresses.
func (a *objectWriter) earlierAddressesOf(service string) []string {
	var both [2]string
	for i, addr := range a.layout.FirstAddresses() {
		for range 4 + service[0] - 'a' {
			addr = addr.Next()
		}
		both[i] = addr.String()
	}
	return a.filterByFamily(both)
}

// render returns an object with its settings as JSON.
func (a *objectWriter) render(name string, settings objectSettings) ([]byte, error) {
	l := a.layout
	port, last := Ports(name)
	words := strings.NewReplacer("$POOL", a.yamlList(l.Pool), "$GATEWAYS", a.yamlList(l.Gateways), "$SERVER", a.yamlList(l.Server),
		"$LAST_RESORT", a.yamlList([2]string{net.JoinHostPort(l.Server[0], "8080"), net.JoinHostPort(l.Server[1], "8080")}),
		"$CLIENTS", a.yamlList([2]string{l.Client[0] + "/32", l.Client[1] + "/128"}),
		"$STRANGERS", a.yamlList([2]string{"100.64.0.0/24", "2001:db8:5::/64"}),
		"$EARLIER", strings.Join(a.earlierAddressesOf(name), ","), "$INTERFACE", l.Interface, "$PORT", strconv.Itoa(int(port)),
		"$NODE_PORT", strconv.Itoa(int(port)+22000), "$RANGE", fmt.Sprintf("%d-%d", last-9, last))
	_, text := a.baseManifest(name)
	var o unstructured.Unstructured
	err := yaml.Unmarshal([]byte(words.Replace(text)), &o.Object)
	o.SetName(name)
	if settings[earlierAddresses] != "" {
		o.SetAnnotations(nil) // like most Services, it names no pool
	}
	for path, text := range settings {
		var value any = words.Replace(text)
		fields := []string{"metadata", "annotations", path}
		if path == maintenanceLabel {
			fields[1] = "labels"
		} else if !strings.Contains(path, "/") {
			fields = strings.Split("spec."+path, ".")
			value = nil // or else the parser would make a string
			err = errors.Join(err, yaml.Unmarshal([]byte(words.Replace(text)), &value))
		}
		err = errors.Join(err, unstructured.SetNestedField(o.Object, value, fields...))
	}
	data, errJSON := json.Marshal(o.Object)
	return data, errors.Join(err, errJSON)
}

// write creates, patches or deletes an object. It may be repeated after an error.
func (a *objectWriter) write(ctx context.Context, name string, before, after objectSettings) error {
	resource, _ := a.baseManifest(name)
	if after == nil {
		return a.delete(ctx, resource, name)
	}
	from, errFrom := a.render(name, before)
	to, errTo := a.render(name, after)
	patch, err := jsonpatch.CreateMergePatch(from, to)
	if err := errors.Join(errFrom, errTo, err); err != nil {
		return err
	}
	if before == nil {
		o := a.deletedNodes[name]
		if o == nil {
			o = &unstructured.Unstructured{}
			err = o.UnmarshalJSON(to)
		}
		if _, errCreate := resource.Create(ctx, o, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(errCreate) {
			err = errors.Join(err, errCreate)
		}
	}
	_, errPatch := resource.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	return errors.Join(err, errPatch)
}

func (a *objectWriter) delete(ctx context.Context, resource dynamic.ResourceInterface, name string) error {
	o, err := resource.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	if isNode(name) {
		o.SetResourceVersion("")
		unstructured.RemoveNestedField(o.Object, "spec", "unschedulable")
		unstructured.RemoveNestedField(o.Object, "metadata", "labels", maintenanceLabel)
		a.deletedNodes[name] = o
	}
	return resource.Delete(ctx, name, metav1.DeleteOptions{})
}
