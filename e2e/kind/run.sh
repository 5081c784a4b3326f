#!/usr/bin/env bash
# Installs Fairlead in a kind cluster. A container on kind's network then asks a Service while the
# forwarding changes, the speakers are updated and their node is drained, and another through the relay. At the
# end the script uninstalls Fairlead, looks for traces on the nodes, and deletes the cluster.
# Usage: run.sh IMAGE   as for cluster.sh
set -euo pipefail
cd "$(dirname "$0")"
. ./cluster.sh
client=$cluster-client port=80

answer() { docker exec "$client" curl -gsf -m 5 "http://$1:$port/hostname"; }

# during COMMAND... asks both addresses once a second while COMMAND runs. One curl does it: a process
# for each request would leave no time for Kubernetes on a slow processor. Its list lasts for half an hour,
# because a longer one takes many seconds to read, in which nothing is asked.
during() {
  docker exec -d "$client" bash -c "
    for i in {1..2000}; do
      printf 'url = http://%s:$port/hostname\noutput = /dev/null\n' $ip4 [$ip6]
    done > /urls
    echo \$\$ > /pid
    exec stdbuf -oL curl -gsf -m 5 --http1.0 --rate 2/s -K /urls -w '%{exitcode} %{url} %{errormsg}\n' > /asked"
  "$@"
  local asked failed
  docker exec "$client" bash -c 'kill "$(cat /pid)"'
  asked=$(docker exec "$client" grep -c '' /asked) || fail "curl asked nothing"
  failed=$(docker exec "$client" grep -v '^0 ' /asked || true)
  [ -z "$failed" ] || fail "of $asked requests these got no answer within 5 s: $failed"
  say "all of $asked requests were answered meanwhile"
}

# holder prints the node that has the first address.
holder() {
  within 60 named || fail "no status names the node that has http://$ip4/"
  vip_node
}
vip_node() { kubectl get vip "$ip4" -o 'jsonpath={.status.node}'; }
named() { [ -n "$(vip_node)" ]; }
# One kubectl for each look: on a single processor it competes with the API server.
moved() { local node; node=$(vip_node) && [ -n "$node" ] && [ "$node" != "$1" ]; }

# traces CONTAINER prints the addresses, IPVS services, relays and nftables tables of Fairlead.
traces() {
  docker exec "$1" bash -c "
    ip -o addr | grep -wF -e '$ip4' -e '$ip6'
    grep -E '^(TCP|UDP|SCTP)' /proc/net/ip_vs
    grep @fairlead-relay /proc/net/unix
    nft list tables | grep fairlead" || true
}
clean() { [ -z "$(traces "$1")" ]; }

begin "The files that the image has besides programs"
files=$(docker create "$image")
for file in /etc/ssl/certs/ca-certificates.crt /var/lib/dpkg/status /usr/share/doc/libkmod2/copyright \
  /usr/share/common-licenses/GPL-2 /usr/local/share/licenses/k8s.io/client-go/LICENSE; do
  [ "$(docker cp "$files:$file" - | tar -xO | wc -c)" -gt 0 ] || fail "the image lacks $file"
done
docker rm "$files" >/dev/null
say "it has certificate authorities, licences and a list of packages"

begin "A pool of kind's network, and a Service with an address of each family"
ip4=$(free4 "$(subnets kind | grep -F .)")
ip6=$(subnets kind | sed -n 's|::/.*|::ff:1|p')
kubectl apply -f - >/dev/null <<END
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: kind}
spec: {addresses: ["$ip4", "$ip6"]}
END
kubectl apply -f - <web.yaml >/dev/null
kubectl rollout status deployment/web --timeout=5m >/dev/null ||
  fail "the web servers are not ready after 5 minutes"
docker run -d --name "$client" --network kind --entrypoint sleep \
  "$(docker inspect -f '{{.Image}}' "$cluster-control-plane")" infinity >/dev/null
for ip in "$ip4" "[$ip6]"; do
  within 120 answer "$ip" >/dev/null || fail "http://$ip/ does not answer within 2 minutes"
  say "http://$ip/ answers: $(answer "$ip")"
done
show get vips -o wide

begin "kube-proxy balances, and then IPVS again"
modes() { [ "$(kubectl get service web -o 'jsonpath={.status.loadBalancer.ingress[*].ipMode}')" = "$1 $1" ]; }
# servers COUNT: the holder of the first address has as many IPVS services.
servers() { [ "$(docker exec "$balancer" grep -c '^TCP' /proc/net/ip_vs)" = "$1" ]; }
# forward FORWARDING IPMODE SERVERS
forward() {
  kubectl patch vippool kind --type merge --patch "spec: {forwarding: $1}" >/dev/null
  within 120 modes "$2" || fail "with $1 the Service lacks ipMode $2 after 2 minutes"
  within 120 servers "$3" || fail "with $1 $balancer does not have $3 IPVS services after 2 minutes"
  for ip in "$ip4" "[$ip6]"; do
    answer "$ip" >/dev/null || fail "with $1 http://$ip/ does not answer"
  done
  ! docker exec "$client" curl -sk -m 3 "https://$ip4:10250/" >/dev/null || fail "with $1 the kubelet answers at the VIP"
  say "with $1 both addresses answer, and the kubelet's port is closed"
}
balancer=$(container "$(holder)")
during forward ServiceProxy VIP 0
during forward Masquerade Proxy 2

begin "A rolling update of the speakers"
update() {
  kubectl -n fairlead-system rollout restart "daemonset/fairlead-$1" >/dev/null
  kubectl -n fairlead-system rollout status "daemonset/fairlead-$1" --timeout=10m >/dev/null ||
    fail "the update did not end within 10 minutes"
}
before=$(holder)
during update speaker
works
say "the VIP was on $before and is on $(holder)"

begin "kubectl drain of the holder"
drain() {
  kubectl label node "$before" fairlead.dev/maintenance= >/dev/null
  kubectl drain "$before" --ignore-daemonsets --delete-emptydir-data --timeout=5m >/dev/null 2>&1 ||
    fail "$before was not drained within 5 minutes"
  within 60 moved "$before" || fail "the VIP is still on $before after a minute"
}
before=$(holder)
during drain
kubectl uncordon "$before" >/dev/null
kubectl label node "$before" fairlead.dev/maintenance- >/dev/null
say "the VIP was on $before and is on $(holder)"

begin "The PROXY protocol"
kubectl apply -f - <nginx.yaml >/dev/null
kubectl annotate service nginx "fairlead.dev/addresses=$ip4,$ip6" >/dev/null
kubectl rollout status deployment/nginx --timeout=5m >/dev/null || fail "nginx is not ready after 5 minutes"
remedy() {
  kubectl get service nginx -o 'jsonpath={.status.conditions[?(@.reason=="NoRelay")].message}' |
    grep -o 'relay.enabled=true' | sort -u
}
within 120 remedy >/dev/null || fail "the Service does not say how to add the relay"
port=81 command="helm upgrade fairlead charts/fairlead -n fairlead-system --reuse-values --set $(remedy)"
! answer "$ip4" || fail "http://$ip4:$port/ answers without a relay"
say "\$ $command"
(cd ../.. && $command --wait --timeout 10m >/dev/null) || fail "the command failed"
for ip in "$ip4" "[$ip6]"; do
  within 120 answer "$ip" >/dev/null || fail "http://$ip:$port/ does not answer within 2 minutes"
  seen=$(docker exec "$client" curl -gsf -m 30 -w ' %{local_ip}' "http://$ip:$port/")
  [ "${seen% *}" = "${seen#* }" ] || fail "nginx and the client name these addresses of the client: $seen"
  say "nginx at $ip sees the client ${seen% *}"
done
during update relay

begin "helm uninstall"
[ -n "$(traces "$(container "$(holder)")")" ] || fail "the search for traces finds none while Fairlead runs"
helm uninstall fairlead --namespace fairlead-system --wait --timeout 5m >/dev/null ||
  fail "helm uninstall failed"
for node in $nodes; do
  within 60 clean "$node" || fail "$node still has $(traces "$node")"
done
say "no node has an address, an IPVS service, a relay or an nftables table of Fairlead"
kubectl delete crd bgppeers.fairlead.dev nodequeries.fairlead.dev vippools.fairlead.dev vips.fairlead.dev --timeout=1m >/dev/null ||
  fail "the CustomResourceDefinitions cannot be deleted"
kubectl delete namespace fairlead-system --timeout=2m >/dev/null ||
  fail "the namespace cannot be deleted"
say "the CustomResourceDefinitions and the namespace are gone"
printf '\nEvery check passed (%d s).\n' "$SECONDS"
