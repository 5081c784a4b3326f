package report

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// written returns the files of an archive by name.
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
	var list corev1.PodList
	if err := yaml.UnmarshalStrict([]byte(pods), &list); err != nil {
		t.Fatal(err)
	}
	pools := &v1alpha1.VIPPoolList{Items: []v1alpha1.VIPPool{{Spec: v1alpha1.VIPPoolSpec{HealthCheck: &v1alpha1.HealthCheck{
		Payload: []byte("\x86\xe9\xed\x7a\xbd\xf4"), BodyContains: "hunter31", Host: "kept-name", // hunter30 in base64
	}}}}}
	files := written(t, func(a *Archive) {
		a.AddList("pods", &list)
		a.AddList("vippools", pools)
		a.AddText("log", log)
		a.Lacks("kept-thing", errors.New("https://me:hunter40@kept-server is down"))
	})
	all := ""
	for name, text := range files {
		if all += text; strings.Contains(text, "hunter") {
			t.Errorf("%s has a password:\n%s", name, text)
		}
	}
	for _, kept := range strings.Fields("name pool path flag limit start health reason host words peer thing server") {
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
