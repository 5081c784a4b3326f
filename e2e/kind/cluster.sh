# Makes a kind cluster and installs Fairlead by its chart. The scripts that use the cluster read this
# file in its directory, with docker, kind and helm in PATH. Their first argument is the image of
# Fairlead, which docker has.
# CONFIG: the configuration of kind without nodes. WORKERS: how many workers the cluster has (2).
# NODE_IMAGE: the image of the nodes. PREPARE: a script to read when kind has made the cluster.
# FAMILY=ipv4 leaves out IPv6. KEEP=1 keeps the cluster.
image=$1
cluster=fairlead-e2e
KUBECONFIG=$(mktemp)
export KUBECONFIG

. ./common.sh
# Every node of kind has kubectl.
kubectl() {
  docker exec -i "$cluster-control-plane" kubectl --kubeconfig=/etc/kubernetes/admin.conf "$@"
}

# container NODE prints the name of a node's container.
container() { kubectl get node "$1" -o 'jsonpath={.spec.providerID}' | sed 's|.*/||'; }

# works waits for Fairlead as the manual does after an installation or an upgrade.
works() {
  ../../bin/kubectl-fairlead status --wait --ignore-services | sed 's/^/   /' ||
    fail "kubectl fairlead status finds a problem"
}

# config prints the configuration of kind. The workers are named n1, n2 and so on, as in the lab.
config() {
  sed "s/ipFamily: dual/ipFamily: ${FAMILY:-dual}/" "${CONFIG:-cluster.yaml}"
  echo "nodes:"
  echo "- role: control-plane"
  for i in $(seq "${WORKERS:-2}"); do
    echo "- role: worker"
    echo "  kubeadmConfigPatches: ['{kind: JoinConfiguration, nodeRegistration: {name: n$i}}']"
  done
}

finish() {
  local status=$?
  if [ $status != 0 ]; then
    kubectl get vips -o wide || true
    kubectl get pods -A -o wide || true
    kubectl -n fairlead-system describe pods || true
    kubectl -n fairlead-system logs daemonset/fairlead-speaker --all-pods --tail 30 || true
  fi
  if [ -z "${KEEP:-}" ]; then
    docker rm -f "$cluster-client" >/dev/null 2>&1 || true
    kind delete cluster --name "$cluster" >/dev/null 2>&1 || true
    # suite.sh has a network of its own, and package kind has rules for its bridge.
    docker network rm "$cluster" >/dev/null 2>&1 || true
    nft delete table bridge "$cluster" >/dev/null 2>&1 || true
  fi
  rm -f "$KUBECONFIG"
  exit $status
}
trap finish EXIT

begin "A cluster with ${WORKERS:-2} workers"
config | kind create cluster --name "$cluster" --config - ${NODE_IMAGE:+--image "$NODE_IMAGE"} 2>&1 |
  sed -u 's/^/   /'
[ -z "${PREPARE:-}" ] || . "$PREPARE"
kubectl wait --for=condition=Ready nodes --all --timeout=5m >/dev/null ||
  fail "the nodes are not ready after 5 minutes"
nodes=$(kind get nodes --name "$cluster")
show get nodes

begin "The image and the chart"
# The nodes of an offline run have the image.
docker exec "$cluster-worker" ctr -n k8s.io images ls -q | grep "/$image$" >/dev/null ||
  kind load docker-image "$image" --name "$cluster" 2>&1 | sed -u 's/^/   /'
helm install fairlead "${CHART:-../../charts/fairlead}" --namespace fairlead-system --create-namespace \
  --set "image=$image" --wait --timeout 10m >/dev/null || fail "helm install failed"
show -n fairlead-system get pods -o wide
works
