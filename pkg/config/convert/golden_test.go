package convert

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// testCase is a case from testdata/cases: objects of another load balancer, and the expected result. If Error ends with
// …, it is only a prefix.
type testCase struct {
	Name, Input, Want, Error string
	Notes                    []string
}

// readCases returns the cases by topic.
func readCases(t testing.TB) map[string][]testCase {
	t.Helper()
	files, err := filepath.Glob("testdata/cases/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, error %v", len(files), err)
	}
	topics := map[string][]testCase{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var cases []testCase
		if err := yaml.UnmarshalStrict(text, &cases); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		topics[strings.TrimSuffix(filepath.Base(file), ".yaml")] = cases
	}
	return topics
}

func TestCases(t *testing.T) {
	for topic, cases := range readCases(t) {
		for _, tc := range cases {
			t.Run(topic+"/"+tc.Name, func(t *testing.T) {
				got := testCase{Name: tc.Name, Input: tc.Input}
				var err error
				got.Want, got.Notes, err = convertText(t, tc.Input)
				if err != nil {
					got.Error = err.Error()
				}
				if start, more := strings.CutSuffix(tc.Error, "…"); more && strings.HasPrefix(got.Error, start) {
					got.Error = tc.Error
				}
				if diff := cmp.Diff(tc, got); diff != "" {
					t.Error(diff)
				}
			})
		}
	}
}

func convertText(t *testing.T, input string) (text string, notes []string, err error) {
	t.Helper()
	result, err := Convert(Input{Name: "the test", YAML: []byte(input)})
	if err != nil {
		if !result.Empty() {
			t.Errorf("%v, and a result", err)
		}
		return "", nil, err
	}
	checkAcceptable(t, result)
	objects, err := result.YAML()
	for _, note := range result.Notes {
		notes = append(notes, note.String())
	}
	return string(objects), notes, err
}

// checkAcceptable fails if the API server or the controller would reject an object.
func checkAcceptable(t *testing.T, result Result) {
	t.Helper()
	documents, err := result.documents()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range documents {
		document := string(text)
		var kind struct{ Kind string }
		if err := yaml.Unmarshal(text, &kind); err != nil {
			t.Fatal(err)
		}
		switch kind.Kind {
		case "VIPPool":
			checkSchema(t, "vippools", document)
			var p v1alpha1.VIPPool
			err = yaml.UnmarshalStrict(text, &p)
			for _, entry := range append(p.Spec.Addresses, p.Spec.Exclude...) {
				if _, err := iprange.ParseRange(string(entry)); err != nil {
					t.Error(err)
				}
				if strings.ContainsAny(string(entry), " ") {
					t.Errorf("%q has a space, which the schema refuses", entry)
				}
			}
		case "BGPPeer":
			checkSchema(t, "bgppeers", document)
			err = yaml.UnmarshalStrict(text, &v1alpha1.BGPPeer{})
		case "VIP":
			checkSchema(t, "vips", document)
			var v v1alpha1.VIP
			err = yaml.UnmarshalStrict(text, &v)
			if addr, parseErr := viprequest.ParseVIPName(v.Name); parseErr == nil {
				t.Errorf("reservation %s has the name of the controller's VIP for %s", v.Name, addr)
			}
		case "ConfigMap":
			var m corev1.ConfigMap
			err = yaml.UnmarshalStrict(text, &m)
			for key := range m.Data {
				if _, err := viprequest.ParseVIPName(key); err != nil {
					t.Error(err)
				}
			}
		default:
			t.Errorf("the result has an object of kind %s", kind.Kind)
		}
		if err != nil {
			t.Errorf("%v in\n%s", err, document)
		}
	}
}
