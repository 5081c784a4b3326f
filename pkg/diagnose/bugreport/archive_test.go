package bugreport

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// written calls fill on a new archive, and returns the archive's files by name.
func written(t *testing.T, fill func(*Archive)) map[string]string {
	t.Helper()
	var buffer bytes.Buffer
	archive := New(&buffer, time.Now())
	fill(archive)
	if _, err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	unzipper, err := gzip.NewReader(&buffer)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for reader := tar.NewReader(unzipper); ; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(reader)
		files[header.Name] = string(text)
	}
}

const pods = `items:
- metadata:
    name: kept-name
    annotations:
      kubectl.kubernetes.io/last-applied-configuration: '{"env":"hunter01"}'
      example.com/db-password: hunter02
      fairlead.dev/pool: kept-pool
      fairlead.dev/health-check: '{type: HTTP, path: "/kept-path?k=hunter03", payload: hunter04}'
      fairlead.dev/other: '{"bodyContains": "hunter11", "password":"hunter12"}'
  spec:
    containers:
    - command: [fairlead-speaker]
      args: [--kept-flag=1]
      env: [{name: API_TOKEN, value: hunter05}, {name: X, value: hunter06}, {name: GOMEMLIMIT, value: kept-limit}]
      readinessProbe: {httpGet: {port: 1, httpHeaders: [{name: X-Who, value: hunter07}]}}
    - command: [sidecar, hunter08]
      args: [-p, hunter09]
    - args: [hunter10]
`

const log = `kept-start
Backend is down: HTTP GET /kept-health?key=hunter20: kept-reason
env has hunter05 and hunter02
Get "https://admin:hunter21@kept-host/"
"Authorization: Bearer hunter22" password=hunter23 "token":"hunter24 hunter25" eyJhunter26.a.b
-----BEGIN EC PRIVATE KEY-----
hunter27
-----END EC PRIVATE KEY-----
kept-words follow. Secret fairlead-bgp has no key kept-peer
`

func TestArchivesHaveNoPasswords(t *testing.T) {
	pools := &v1alpha1.VIPPoolList{Items: []v1alpha1.VIPPool{{Spec: v1alpha1.VIPPoolSpec{HealthCheck: &v1alpha1.HealthCheck{
		Payload: []byte("\x86\xe9\xed\x7a\xbd\xf4"), BodyContains: "hunter31", Host: "kept-name", // hunter30 in base64
	}}}}}
	files := written(t, func(a *Archive) {
		a.AddList("pods", parsed[corev1.PodList](t, pods))
		a.AddList("vippools", pools)
		a.AddText("log", log)
		a.AddUnread("kept-thing", errors.New("https://me:hunter40@kept-server is down"))
	})
	all := ""
	for name, text := range files {
		all += text
		if strings.Contains(text, "hunter") {
			t.Errorf("%s has a password:\n%s", name, text)
		}
	}
	for kept := range strings.FieldsSeq("name pool path flag limit start health reason host words peer thing server") {
		if !strings.Contains(all, "kept-"+kept) {
			t.Errorf("kept-%s is missing in\n%s", kept, all)
		}
	}
}

func TestFilesOfNodesCannotHarmTheReader(t *testing.T) {
	files := written(t, func(a *Archive) { a.AddText("../../outside", "\x1b[2J") })
	if got := files["fairlead-report/outside"]; got != `\u001b[2J` || len(files) != 1 {
		t.Errorf("the archive has %q", files)
	}
}

func parsed[T any](t *testing.T, text string) *T {
	t.Helper()
	var list T
	if err := yaml.UnmarshalStrict([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	return &list
}

func TestNoValueTakesNamesOrAddressesOutOfAnArchive(t *testing.T) {
	const log = "Announced shop/ingress-nginx at 192.0.2.10:80 and 2001:db8::10 by worker-1.\n" +
		"shop/token-service: no backend\n"
	files := written(t, func(a *Archive) {
		a.AddList("pods", parsed[corev1.PodList](t,
			`{items: [{metadata: {annotations: {a/secret: worker, b/key: "192.0.", c/key: "2001:db8:", d/key: shop/ingress-nginx}}}]}`))
		a.AddList("nodes", parsed[corev1.NodeList](t, `items: [{metadata: {name: worker-1}}]`))
		a.AddList("services", parsed[corev1.ServiceList](t, `items:
- metadata: {namespace: shop, name: a, annotations: {a/tls-secret: ingress-nginx, b/key: Announced, c/key: "192.0.2"}}
- metadata: {namespace: shop, name: token-service, annotations: {fairlead.dev/share-key: kept-key}}
- metadata: {namespace: shop, name: ingress-nginx}
  spec: {clusterIP: 192.0.2.1}`))
		a.AddText("log", "-----BEGIN PRIVATE KEY-----\"\n"+log)
	})
	if got := files["fairlead-report/log"]; got != "REMOVED\"\n"+log {
		t.Errorf("the log is\n%s", got)
	}
	for _, kept := range []string{"name: ingress-nginx\n", "clusterIP: 192.0.2.1\n", "kept-key"} {
		if got := files["fairlead-report/objects/services.yaml"]; !strings.Contains(got, kept) {
			t.Errorf("%q is missing in\n%s", kept, got)
		}
	}
}

func TestKeysOfMapsTellOfPasswords(t *testing.T) {
	files := written(t, func(a *Archive) {
		a.AddList("services", parsed[corev1.ServiceList](t, `items:
- metadata:
    namespace: shop
    labels: {api-token: hunter01, images: kept-label}
    annotations: {kube-vip.io/password: hunter02, example.com/key: hunter03, metallb.io/a: "{'pwd': 'hunter04'}, pass = hunter05"}
  spec: {selector: {secret: hunter06}}`))
		a.AddList("configmaps", parsed[corev1.ConfigMapList](t, `items:
- data: {password: hunter07, tls.key: hunter08, token-service: "2001:db8::1=shop/kept-mapping", 192.0.2.1: shop/kept-service}
  binaryData: {a: hunter09}`))
		a.AddList("pods", parsed[corev1.PodList](t, `items:
- spec:
    tolerations: [{key: kept-taint}]
    volumes: [{name: a, csi: {driver: b, volumeAttributes: {accountKey: hunter10}}}, {name: b, secret: {secretName: kept-volume}}]`))
		a.AddList("events", parsed[corev1.EventList](t, `items: [{metadata: {namespace: shop}, message: kept-event with hunter03}]`))
	})
	all := strings.Join(slices.Collect(maps.Values(files)), "")
	if strings.Contains(all, "hunter") {
		t.Errorf("the archive has a password:\n%s", all)
	}
	for kept := range strings.FieldsSeq("label mapping service taint volume event") {
		if !strings.Contains(all, "kept-"+kept) {
			t.Errorf("kept-%s is missing in\n%s", kept, all)
		}
	}
}

func TestABadObjectSpoilsOnlyItself(t *testing.T) {
	list := &corev1.ServiceList{Items: make([]corev1.Service, 3)}
	list.Items[0].Spec.Selector = map[string]string{"key\u009b": ""}
	list.Items[1].Spec.LoadBalancerIP = "pasted\u009b"
	list.Items[2].Name = "sound"
	files := written(t, func(a *Archive) { a.AddList("services", list) })
	for _, want := range []string{`pasted\u009b`, "name: sound"} {
		if !strings.Contains(files[directory+"/objects/services.yaml"], want) {
			t.Errorf("the archive lacks %s: %q", want, files)
		}
	}
}

func TestASummaryHasNoSecretOfAnyNamespace(t *testing.T) {
	service := corev1.Service{Namespace: "shop", Name: "web", Annotations: map[string]string{"example.com/db-password": "hunter20"}}
	files := written(t, func(a *Archive) {
		a.AddList("services", &corev1.ServiceList{Items: []corev1.Service{service}})
		a.AddSummary("status.txt", "shop/web: hunter20 is invalid")
	})
	if text := files[directory+"/status.txt"]; text != "shop/web: "+removed+" is invalid" {
		t.Errorf("the summary is %q", text)
	}
}
