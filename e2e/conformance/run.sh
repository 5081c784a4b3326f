#!/usr/bin/env bash
# Runs the tests of Kubernetes for load balancers against Fairlead in a kind cluster.
# Usage: run.sh IMAGE TESTS [FLAG...]   with ginkgo and kubectl in PATH, and otherwise as for
# ../kind/cluster.sh. TESTS is the path of this package's test program. The flags are for ginkgo, such
# as --focus='UDP service'. FORWARDINGS lists the forwardings of the pool, one for each run of the tests.
set -euo pipefail
tests=$(realpath "$2")
cd "$(dirname "$0")/../kind"
# One test asks for the health port of an IPv4 Service at every address of each node, and kube-proxy opens it
# only in the family of the Service.
FAMILY=ipv4
. ./cluster.sh

begin "A pool of kind's network"
ip4=$(free4 "$(subnets kind | grep -F .)")
kubectl apply -f - >/dev/null <<END
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: kind}
spec: {addresses: ["$ip4-${ip4%.*}.254"]}
END

# A cluster of offline/cluster.yaml has no DNS, but two tests ask a Service by its name.
if ! kubectl -n kube-system get service kube-dns >/dev/null 2>&1; then
  docker exec "$cluster-control-plane" sh -ec 'kubeadm init phase addon coredns \
    --kubeconfig /etc/kubernetes/admin.conf --kubernetes-version "$(cat /kind/version)" \
    --service-cidr 10.96.0.0/16' >/dev/null
fi
kubectl -n kube-system rollout status deployment/coredns --timeout=10m >/dev/null ||
  fail "the DNS servers are not ready after 10 minutes"

RESULTS=$(mktemp)
export RESULTS
status=0
for forwarding in ${FORWARDINGS:-ServiceProxy Masquerade}; do
  begin "The tests with $forwarding"
  kubectl patch vippool kind --type merge --patch "spec: {forwarding: $forwarding}" >/dev/null
  : >"$RESULTS"
  # Most of the time the tests wait. Five tests at once need no fast machine.
  # Only the first of the five processes would count the workers itself.
  ginkgo --procs 5 --timeout 90m --label-filter 'Feature: containsAny LoadBalancer' "${@:3}" "$tests" \
    -- --kubeconfig="$KUBECONFIG" --provider=local --num-nodes=2 || status=$?

  begin "The results with $forwarding"
  sort "$RESULTS"
done
rm "$RESULTS"
exit $status
