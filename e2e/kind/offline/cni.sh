# Does the work of kind's network plugin once. Each node gets a configuration for its pods, and routes
# to the pods of the other nodes. prepare.sh reads this file.

# kind returns as soon as the last node has joined, which may be before that node has its pod networks.
kubectl wait nodes --all --for=jsonpath='{.spec.podCIDR}' --timeout=5m </dev/null >/dev/null

template='{{range .items}}{{.spec.providerID}}{{range .spec.podCIDRs}} {{.}}{{end}}
{{- range .status.addresses}}{{if eq .type "InternalIP"}} {{.address}}{{end}}{{end}}
{{end}}'
ranges=$(kubectl get nodes -o go-template="$template" </dev/null | sed 's|^[^ ]*/||')
# A line has the node, its pod networks, and as many addresses.
while read -r node pods4 pods6 _; do
  awk -v node="$node" '$1 != node {
    for (i = 2; i <= (NF + 1) / 2; i++) print "ip route replace", $i, "via", $(i + (NF - 1) / 2)
  }' <<<"$ranges" | docker exec -i "$node" sh -e
  route6= range6=
  [[ $pods6 != */* ]] || route6=', {"dst": "::/0"}' range6=", [{\"subnet\": \"$pods6\"}]"
  docker exec -i "$node" sh -c 'mkdir -p /etc/cni/net.d; cat > /etc/cni/net.d/10-ptp.conflist' <<END
{"cniVersion": "0.3.1", "name": "ptp", "plugins": [
  {"type": "ptp", "ipMasq": false, "mtu": 1500, "ipam": {
    "type": "host-local", "dataDir": "/run/cni-ipam-state",
    "routes": [{"dst": "0.0.0.0/0"}$route6],
    "ranges": [[{"subnet": "$pods4"}]$range6]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
done <<<"$ranges"
