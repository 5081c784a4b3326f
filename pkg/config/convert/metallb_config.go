package convert

import (
	"fmt"
	"regexp"

	goyaml "go.yaml.in/yaml/v3"
)

// metallbKey is the key of the configuration in the ConfigMap that MetalLB used before v0.13. The configuration has the
// same fields as the custom resources, but spelled with dashes, such as my-asn for myASN.
const metallbKey = "config"

// metallbField matches a top-level key of MetalLB's configuration. Searching the text instead of parsing it also
// recognizes a configuration that is invalid YAML.
var metallbField = regexp.MustCompile(
	`(?m)(^|\A[\s{]*)["']?peers["']?\s*:|(address-pools|bfd-profiles|bgp-communities)["']?\s*:`)

// isMetalLBConfig recognises the ConfigMap by the content, because the name is configurable.
func isMetalLBConfig(o *object) bool {
	config := o.peek("data").peek(metallbKey)
	if !o.isConfigMap() || !config.isSet() {
		return false
	}
	hasDefaultName := o.Name == "config" && o.Namespace == "metallb-system"
	return hasDefaultName || metallbField.MatchString(config.value)
}

func (m *metallb) convertConfigMap(text *node) {
	text.expect(goyaml.ScalarNode, "a text")
	if err := m.parseEmbeddedYAML(text); err != nil {
		text.fail(err)
		return
	}

	documents := []*node{text}
	if text.kind == goyaml.SequenceNode {
		documents = text.children
	}

	routers := 0
	for _, config := range documents {
		for _, community := range config.get("bgp-communities").fields() {
			m.named[community.name] = community.text()
		}
		for _, peer := range config.get("peers").items() {
			routers++
			m.convertPeer(peer, fmt.Sprintf("router-%d", routers))
		}
		config.get("bfd-profiles").noEquivalent(remedyBFD)
		for _, pool := range config.get("address-pools").items() {
			m.convertLegacyPool(pool, pool.get("name").text())
		}
	}
}
