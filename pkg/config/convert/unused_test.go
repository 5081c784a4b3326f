package convert

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// eachChange takes every test case that converts, and adds the field name: value to each mapping of its settings in
// turn. It calls try with the path of that mapping, the expected notes, and the output after the change.
func eachChange(t *testing.T, name, value string, try func(place, before, after string)) {
	t.Helper()
	for _, cases := range readCases(t) {
		for _, tc := range cases {
			if tc.Input == "" || tc.Error != "" {
				continue
			}
			documents, err := (&yamlfile.Reader{Limit: Limit}).Read([]byte(tc.Input))
			if err != nil {
				t.Fatal(err)
			}
			for _, document := range documents {
				eachObject(document, tc.Name, func(object *goyaml.Node, place string) {
					content := object.Content
					object.Content = append([]*goyaml.Node{
						{Kind: goyaml.ScalarNode, Value: name}, {Kind: goyaml.ScalarNode, Value: value},
					}, content...)
					try(place, strings.Join(tc.Notes, "\n"), outputOf(t, documents))
					object.Content = content
				})
			}
		}
	}
}

// noSettings lists the fields that eachChange skips, because they hold labels or are not load balancer settings.
const noSettings = " status metadata items updateStrategy securityContext tolerations valueFrom matchLabels "

func eachObject(n *goyaml.Node, place string, visit func(*goyaml.Node, string)) {
	if n.Kind == goyaml.MappingNode && strings.Contains(place, ".") {
		visit(n, place)
	}
	for i, part := range n.Content {
		name := fmt.Sprint(i)
		if n.Kind == goyaml.MappingNode && i%2 == 1 {
			name = n.Content[i-1].Value
		}
		ofPods := name == "selector" && strings.HasSuffix(place, ".spec")
		if !ofPods && !strings.Contains(noSettings, " "+name+" ") {
			eachObject(part, place+"."+name, visit)
		}
	}
}

// outputOf returns the whole output of a conversion as text.
func outputOf(t *testing.T, documents []*goyaml.Node) string {
	t.Helper()
	var input strings.Builder
	encoder := goyaml.NewEncoder(&input)
	for _, document := range documents {
		if err := encoder.Encode(document); err != nil {
			t.Fatal(err)
		}
	}
	result, err := Convert(Input{"the test", []byte(input.String())})
	objects, _ := result.YAML()
	return fmt.Sprint(err, result.Notes, string(objects))
}

// wholePart matches the notes that say that a part of the input is omitted with all its fields.
var wholePart = regexp.MustCompile(`[Tt]he (BGP peer|policy|advertisement) is not converted|such as pod CIDRs|` +
	`objects of kind|does not announce Services|appears twice|Services by name|not the kube-vip container`)

// TestEveryNewFieldIsNamed adds a field that no load balancer has to every part of every case.
func TestEveryNewFieldIsNamed(t *testing.T) {
	places := 0
	eachChange(t, "novel", "x", func(place, before, after string) {
		if strings.Contains(after, "novel") {
			places++
		} else if !wholePart.MatchString(before) {
			t.Errorf("%s: nothing names the field", place)
		}
	})
	if places < 300 {
		t.Errorf("only %d places were named", places)
	}
}

func TestPasswordsAreNeverShown(t *testing.T) {
	eachChange(t, "bgpPassword", "hunter2", func(place, _, after string) {
		if strings.Contains(after, "hunter2") && !strings.HasSuffix(place, "nodeSelector") {
			t.Errorf("%s: the password is in\n%s", place, after)
		}
	})
}

func TestPassiveModeIsNoPassword(t *testing.T) {
	for name, want := range map[string]bool{"passiveMode": false, "pass": true, "peerPass": true, "pasword": true, "passivePassword": true} {
		if secretName.MatchString(name) != want {
			t.Errorf("%s: want hidden=%t", name, want)
		}
	}
}

func TestTheLimitIsOnAllInputsAndTheirEmbeddedFiles(t *testing.T) {
	aliases := "{x: &x " + strings.Repeat("a", 100_000) + ", y: [" + strings.Repeat("*x, ", 100) + "]}"
	plain := Input{"plain", []byte("{kind: A, spec: " + aliases + "}")}
	embedded := Input{"embedded",
		[]byte("{kind: ConfigMap, data: {config: '{address-pools: [], z: " + aliases + "}'}}")}
	for _, input := range []Input{plain, embedded} {
		if _, err := Convert(input); err != nil {
			t.Errorf("%s alone: %v", input.Name, err)
		}
		_, err := Convert(plain, input)
		if err == nil || !strings.Contains(err.Error(), "16 MiB after YAML aliases") {
			t.Errorf("%s after another input: %v", input.Name, err)
		}
	}
}
