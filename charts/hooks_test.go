package charts

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
)

// cluster answers the chart's calls of lookup.
type cluster []object

func (c cluster) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	objects := []runtime.Object{&unstructured.Unstructured{Object: object{
		"apiVersion": "v1", "kind": "Namespace", "metadata": object{"name": "kube-system"},
	}}}
	for _, o := range c {
		objects = append(objects, &unstructured.Unstructured{Object: o})
	}
	resource := schema.FromAPIVersionAndKind(apiVersion, kind).GroupVersion().WithResource(strings.ToLower(kind) + "s")
	lists := map[schema.GroupVersionResource]string{resource: kind + "List"}
	return fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists, objects...).Resource(resource), false, nil
}

func (c cluster) render(chart *helmchart.Chart, values common.Values) (map[string]string, error) {
	return engine.RenderWithClientProvider(chart, values, c)
}

// TestHooksCreateThePoolsOfTheFirstRevision looks at the hooks. make test-chart shows what Helm does with them.
func TestHooksCreateThePoolsOfTheFirstRevision(t *testing.T) {
	const (
		lan      = "pools: {lan: {addresses: [192.0.2.1]}}"
		defined  = "fairlead.dev/v1alpha1/VIPPool"
		creation = "VIPPool <nil>/lan at post-install,post-upgrade,pre-rollback"
		after    = " at post-install,post-upgrade"
	)
	copyName := regexp.MustCompile(`next-\w+`)
	want := func(c cluster, namespace, values, kind string, names ...string) map[string]object {
		t.Helper()
		objects, err := renderWith(t, c.render, namespace, "image: "+image+"\n"+values, kind)
		maps.DeleteFunc(objects, func(_ string, o object) bool { return o["apiVersion"] != "fairlead.dev/v1alpha1" })
		got := copyName.ReplaceAllString(strings.Join(slices.Sorted(maps.Keys(objects)), "; "), "next")
		if err != nil || got != strings.Join(names, "; ") {
			t.Fatalf("%q gives %q and error %v, want %q", values, got, err, names)
		}
		return objects
	}
	first := cluster{want(nil, "lb", lan, "", "VIPPool <nil>/lan at post-delete", creation)[creation]}
	want(nil, "lb", lan+"\ncrds: false", "", "VIPPool <nil>/lan")
	want(first, "lb", lan, defined, "VIPPool <nil>/lan")
	want(first, "lb", "pools: {lan: {addresses: [192.0.2.2]}}", defined,
		"VIPPool <nil>/lan", "VIPPool <nil>/lan"+after, "VIPPool <nil>/next"+after)
	want(first, "lb", "", defined, "VIPPool <nil>/lan"+after)
	want(first, "another-release", "", defined)
}
