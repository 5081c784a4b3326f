package scripts

import (
	"fmt"
	"strings"
)

// daySite is a site of the table of ordinary days. Its Service web has both families, and a pod on each of the first nodes.
type daySite struct {
	name                             string
	nodes, pods                      int
	local, usesConfigMap, bgp, proxy bool
	transparent                      bool   // on the LAN; with BGP it is the default
	backends                         string // their kind, unless they are pods
}

var daySites = []daySite{
	{name: "one node", nodes: 1, pods: 1},
	{name: "two nodes", nodes: 2, pods: 2},
	{name: "three nodes", nodes: 3, pods: 3},
	{name: "Local, one pod", nodes: 3, pods: 1, local: true},
	{name: "ConfigMap", nodes: 3, pods: 3, usesConfigMap: true},
	{name: "ServiceProxy", nodes: 3, pods: 3, proxy: true},
	{name: "Transparent", nodes: 3, pods: 3, transparent: true},
	{name: "Nodes", nodes: 3, pods: 3, backends: "Nodes"},
	{name: "NodePort", nodes: 3, pods: 3, backends: "NodePort"},
	{name: "BGP", nodes: 3, pods: 3, bgp: true},
	{name: "BGP, Local, one pod", nodes: 3, pods: 1, bgp: true, local: true},
}

// vipPrefixes returns the beginnings of the VIPs of both families.
func (s daySite) vipPrefixes() (v4, v6 string) {
	if s.bgp {
		return "198.51.100.", "2001:db8:b::"
	}
	return "192.0.2.", "2001:db8::"
}

// addresses returns the VIPs of web.
func (s daySite) addresses() []string {
	v4, v6 := s.vipPrefixes()
	return []string{v4 + "100", v6 + "100"}
}

// manifest returns the site's object of a kind, or "". Each has the name of objectNames.
func (s daySite) manifest(kind string) string {
	switch {
	case kind == "vippool":
		return s.pool(109)
	case kind == "service":
		return s.service()
	case kind == "configmap" && s.usesConfigMap:
		return s.configMap("default/web")
	case kind == "bgppeer" && s.bgp:
		return "{apiVersion: fairlead.dev/v1alpha1, kind: BGPPeer, metadata: {name: tor}, spec: {localASN: 64512}}"
	}
	return ""
}

var objectNames = map[string]string{"vippool": "main", "service": "web", "configmap": "vips", "bgppeer": "tor"}

// pool returns a pool with the addresses from 100 to last. On the LAN, n1 is the first holder.
func (s daySite) pool(last int) string {
	settings := `preferredNodes: [{weight: 2, nodeSelector: {matchLabels: {kubernetes.io/hostname: n1}}},
  {weight: 1, nodeSelector: {matchLabels: {kubernetes.io/hostname: n2}}}]`
	if s.bgp {
		settings = "announce: [BGP]"
	}
	if s.proxy {
		settings += ", forwarding: ServiceProxy"
	}
	if s.transparent {
		settings += ", forwarding: Transparent"
	}
	if s.backends != "" {
		settings += ", backends: {kind: " + s.backends + "}"
	}
	v4, v6 := s.vipPrefixes()
	return fmt.Sprintf(`{apiVersion: fairlead.dev/v1alpha1, kind: VIPPool, metadata: {name: main},
  spec: {addresses: [%[1]s100-%[1]s%[3]d, "%[2]s100-%[2]s%[3]d"], %[4]s}}`, v4, v6, last, settings)
}

const dayServiceFormat = `{apiVersion: v1, kind: Service, metadata: {%s}, spec: {%s, selector: {app: web},
  ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv4, IPv6], ports: [%s]}}`

// port returns a port of a Service. The simulated API server allocates no NodePorts.
func (s daySite) port(name string, number, target int) string {
	fields := fmt.Sprintf("name: %s, port: %d, targetPort: %d", name, number, target)
	if s.backends == "NodePort" {
		fields += fmt.Sprint(", nodePort: ", firstNodePort+number)
	}
	return "{" + fields + "}"
}

func (s daySite) service() string {
	settings := "type: LoadBalancer"
	if s.usesConfigMap {
		settings = "type: ClusterIP"
	}
	if s.local {
		settings += ", externalTrafficPolicy: Local"
	}
	return fmt.Sprintf(dayServiceFormat, "name: web", settings, s.port("http", 80, 8080))
}

// competingService returns the Service shop/cart, which asks for the addresses of web.
func (s daySite) competingService(port int) string {
	metadata := fmt.Sprintf("namespace: shop, name: cart, annotations: {fairlead.dev/addresses: %q}", strings.Join(s.addresses(), ","))
	return fmt.Sprintf(dayServiceFormat, metadata, "type: LoadBalancer", s.port("http", port, 8080))
}

func (s daySite) configMap(services string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: vips},
  data: {192.0.2.100: %[1]q, 2001-0db8-0000-0000-0000-0000-0000-0100: %[1]q}}`, services)
}
