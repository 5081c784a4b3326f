package stories

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

// setting is a field of a spec or an annotation, with values in YAML. A stage replaces the words that begin with $.
type setting struct {
	path   string
	values []string
}

// Settings lists what the generator may set on the pool, the peer and a service. A setting stands there as often as its weight says.
type Settings map[string][]setting

const someNodes = "{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n1, n2]}]}"

// settingValues has the values of all settings but booleans and enumerations, whose schemas name them.
var settingValues = map[string][]string{
	"aggregate.ipv4Length": {"30"}, "aggregate.ipv6Length": {"126"}, "bgpPeers": {"[peer]"}, "communities": {`["64512:1"]`},
	"maxAnnouncers": {"1", "2"}, "holdSeconds": {"3", "9"},

	"backends.maxConnections": {"1000"}, "backends.nodeSelector": {someNodes}, "backends.weights": {"{n1: 3}"},
	"serviceBackends": {"[Pods]", "[Pods, NodePort, Nodes]"}, "drainSeconds": {"0", "2"},

	"healthCheck.type": {"TCP", "HTTP"}, "healthCheck.fall": {"1", "2"}, "healthCheck.rise": {"1"}, "healthCheck.quorum": {"1"},
	"healthCheck.removeAfterSeconds": {"0", "5"}, "healthCheck.retrySeconds": {"1"}, "healthCheck.lastResort": {"$LAST_RESORT"},

	"clusterNetworks": {"[10.245.0.0/16]"}, "gateways": {"$GATEWAYS"}, "interfaces": {"[$INTERFACE]"}, "nodeSelector": {someNodes},
	"preferredNodes": {"[{weight: 1, nodeSelector: " + someNodes + "}]"},

	"maxAddressesPerNamespace": {"16"}, "maxPorts": {"4"}, "maxSourceRanges": {"4"}, "namespaces": {"[default]"},
	"namespaceSelectors": {"[{}]"}, "serviceSelectors": {"[{}]"}, "priority": {"1"}, "reuseDelaySeconds": {"0"},

	"fairlead.dev/share-key": {"shared"}, "fairlead.dev/share-namespaces": {"*"},
	"fairlead.dev/backend": {"Pods", "NodePort", "Nodes"}, "fairlead.dev/backend-port": {"8080"},
	"fairlead.dev/backend-nodes":  {"kubernetes.io/hostname in (n1,n2)"},
	"fairlead.dev/forwarding":     {"Masquerade", "Transparent", "Transparent", "Direct", "Tunnel", "ServiceProxy"},
	"fairlead.dev/proxy-protocol": {"v1", "v2", "none"}, "fairlead.dev/scheduler": {"rr", "sh", "mh", "wlc"},
	"fairlead.dev/health-check": {"{type: TCP}", "{type: HTTP}"},
	"fairlead.dev/port-ranges":  {"$RANGE/UDP", "$RANGE/TCP"}, "fairlead.dev/egress": {"true"},

	"externalTrafficPolicy": {"Local"}, "sessionAffinity": {"ClientIP"}, "loadBalancerSourceRanges": {"$CLIENTS", "$STRANGERS"},
	"ports": {"[{name: tcp, port: $PORT, targetPort: $PORT, nodePort: $NODE_PORT}, " +
		"{name: udp, protocol: UDP, port: $PORT, targetPort: $PORT, nodePort: $NODE_PORT}]"},
}

// excludedSettings are the settings that a story never chooses, by the reason.
var excludedSettings = map[string][]string{
	"the site decides": {
		"addresses", "announce", "exclude", "asn", "localASN", "sourceAddress", "sourceInterface", "peer nodeSelector",
		"backends.addresses", "backends.port", "healthCheck.intervalSeconds", "healthCheck.timeoutSeconds",
		"fairlead.dev/pool", "fairlead.dev/addresses",
	},
	"only the server of a backend sees the difference": {
		"healthCheck.bodyContains", "healthCheck.caBundle", "healthCheck.expectedCodes", "healthCheck.expectedReply",
		"healthCheck.grpcService", "healthCheck.host", "healthCheck.path", "healthCheck.payload", "healthCheck.port",
		"healthCheck.verifyCertificate",
	},
	"the controller writes it": {"fairlead.dev/allocated-addresses"},
}

// weights favour the settings that change the way of packets. All others have the weight 1.
var weights = map[string]int{
	"forwarding": 6, "allowEgress": 12, "allowServiceProxy": 3, "backends.kind": 4, "gateways": 3, "internalTraffic": 3, "nodeSelector": 2,
	"externalTrafficPolicy": 6, "fairlead.dev/egress": 5, "fairlead.dev/forwarding": 4, "fairlead.dev/port-ranges": 3,
	"fairlead.dev/share-key": 3, "sessionAffinity": 2, "ports": 2, "loadBalancerSourceRanges": 2,
}

// schema is the part of an OpenAPI schema that names fields and values.
type schema struct {
	Type       string
	Enum       []string
	Properties map[string]schema
}

var serviceAnnotations = regexp.MustCompile("(?m)^\\| `(fairlead.dev/[^`]+)`")

// ReadSettings reads the CRDs and the list of annotations below the top of the repository. A setting without known
// values is an error.
func ReadSettings(top string) (Settings, error) {
	all := Settings{}
	page, err := os.ReadFile(filepath.Join(top, "docs/reference/annotations.md"))
	for section := range strings.SplitSeq(string(page), "\n## ") {
		if title, _, _ := strings.Cut(section, "\n"); strings.HasPrefix(title, "Annotations") && strings.Contains(title, "Service") {
			for _, match := range serviceAnnotations.FindAllStringSubmatch(section, -1) {
				err = errors.Join(err, all.add("service", match[1], schema{}))
			}
		}
	}
	for _, field := range []string{"externalTrafficPolicy", "sessionAffinity", "loadBalancerSourceRanges", "ports"} {
		err = errors.Join(err, all.add("service", field, schema{}))
	}
	crds := filepath.Join(top, "manifests/crds/fairlead.dev_")
	return all, errors.Join(err, all.addCRD("pool", crds+"vippools.yaml"), all.addCRD("peer", crds+"bgppeers.yaml"))
}

func (settings Settings) addCRD(target, file string) error {
	var crd struct {
		Spec struct {
			Versions []struct {
				Schema struct{ OpenAPIV3Schema schema }
			}
		}
	}
	text, err := os.ReadFile(file)
	if err := errors.Join(err, yaml.Unmarshal(text, &crd)); err != nil {
		return err
	}
	return settings.add(target, "", crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["spec"])
}

func (settings Settings) add(target, path string, s schema) (err error) {
	for _, paths := range excludedSettings {
		if slices.Contains(paths, path) || slices.Contains(paths, target+" "+path) {
			return nil
		}
	}
	values := settingValues[path]
	switch {
	case values != nil:
	case s.Enum != nil:
		values = s.Enum
	case s.Type == "boolean":
		values = []string{"true", "true", "false"}
	case s.Properties != nil:
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			err = errors.Join(err, settings.add(target, strings.TrimPrefix(path+"."+name, "."), s.Properties[name]))
		}
		return err
	default:
		return fmt.Errorf("the stories know no value for %s of a %s: add some to e2e/stories/settings.go", path, target)
	}
	settings[target] = append(settings[target], slices.Repeat([]setting{{path, values}}, max(weights[path], 1))...)
	return nil
}
