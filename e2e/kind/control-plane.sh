#!/usr/bin/env bash
# Follows docs/tasks/control-plane.md. Containers of kind's image are the
# machines: two control-plane nodes and a worker. kubeadm joins them to a cluster at a VIP of
# fairlead-lb. Then the VIP moves, and its first host has no fairlead-lb any more.
# Usage: control-plane.sh IMAGE NODE_IMAGE   with docker in PATH, and both images in docker
# KEEP=1 keeps the nodes.
set -euo pipefail
cd "$(dirname "$0")"
image=$1
node_image=$2
prefix=fairlead-control
first=$prefix-1 second=$prefix-2 worker=$prefix-worker
manifest=/etc/kubernetes/manifests/fairlead-lb.yaml

. ./common.sh
# The worker is no host of the VIP, as most clients.
kubectl() { docker exec -i "$worker" kubectl --kubeconfig=/root/admin.conf "$@"; }
has_vip() { docker exec "$1" ip -o addr | grep -wF "$vip" >/dev/null; }

finish() {
  local status=$?
  if [ $status != 0 ]; then
    for node in "$first" "$second"; do
      docker exec "$node" sh -c 'tail -n 20 /var/log/pods/*/*/*.log' || true
      docker exec "$node" journalctl -u kubelet --no-pager -n 30 || true
    done
  fi
  if [ -z "${KEEP:-}" ]; then
    docker rm -f -v "$first" "$second" "$worker" >/dev/null 2>&1 || true
    docker network rm "$prefix" >/dev/null 2>&1 || true
  fi
  exit $status
}
trap finish EXIT

begin "Three machines without a cluster"
docker network create "$prefix" >/dev/null
for node in "$first" "$second" "$worker"; do
  docker run -dt --name "$node" --hostname "$node" --network "$prefix" --privileged \
    --security-opt seccomp=unconfined --security-opt apparmor=unconfined --cgroupns=private \
    --tmpfs /tmp --tmpfs /run --volume /var --volume /lib/modules:/lib/modules:ro \
    "$node_image" >/dev/null
done
address() { docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$1"; }
vip=$(free4 "$(subnets "$prefix" | grep -F .)")
for node in "$first" "$second" "$worker"; do
  within 120 docker exec "$node" ctr version >/dev/null 2>&1 || fail "$node has no containerd"
  docker exec "$node" mkdir -p /kind/patches
  docker exec "$node" ctr -n k8s.io images ls -q | grep "/$image$" >/dev/null ||
    docker save "$image" | docker exec -i "$node" ctr -n k8s.io images import - >/dev/null
done

begin "The file and the manifest of fairlead-lb"
for node in "$first" "$second"; do
  docker exec -i "$node" sh -ec 'mkdir -p /etc/fairlead; cat > /etc/fairlead/lb.yaml' <<END
hosts: [$(address "$first"), $(address "$second")]
controlPlane: [$vip]
END
  docker run --rm --network none "$image" fairlead-lb manifest --image "$image" |
    docker exec -i "$node" sh -c "cat > $manifest"
done
docker exec "$first" cat /etc/fairlead/lb.yaml | sed 's/^/   /'

begin "kubeadm init"
key=$(docker exec "$first" kubeadm certs certificate-key)
docker exec -i "$first" sh -c 'cat > /kind/kubeadm.conf' <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(docker exec "$first" kubeadm version -o short)
controlPlaneEndpoint: $vip
# etcd must not elect a new leader because the machine is slow.
etcd:
  local:
    extraArgs:
      - {name: unsafe-no-fsync, value: "true"}
      - {name: heartbeat-interval, value: "1000"}
      - {name: election-timeout, value: "10000"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
certificateKey: $key
skipPhases: [preflight, addon/coredns]
patches: {directory: /kind/patches}
timeouts: {controlPlaneComponentHealthCheck: 15m, kubeletHealthCheck: 10m, kubernetesAPICall: 5m}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupRoot: /kubelet
failSwapOn: false
cpuCFSQuota: false
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
# A container cannot set these sysctls.
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END
docker exec "$first" kubeadm init --config /kind/kubeadm.conf --upload-certs 2>&1 |
  sed -u 's/^/   /'

begin "kubeadm join at the VIP"
join=$(docker exec "$first" kubeadm token create --print-join-command)
case $join in
  "kubeadm join $vip:6443 "*) say "\$ $join" ;;
  *) fail "kubeadm does not join at $vip: $join" ;;
esac
join="$join --skip-phases preflight"
docker exec "$worker" $join 2>&1 | sed -u 's/^/   /'
docker exec "$first" cat /etc/kubernetes/admin.conf |
  docker exec -i "$worker" sh -c 'cat > /root/admin.conf'
show get nodes -o wide
docker exec "$second" $join --control-plane --certificate-key "$key" --patches /kind/patches 2>&1 |
  sed -u 's/^/   /'
show -n kube-system get pods -o wide

begin "The VIP moves"
within 60 has_vip "$first" || fail "$first does not have the VIP"
show -n kube-system exec "fairlead-lb-$first" -c lb -- fairlead-lb status
docker exec "$first" mv "$manifest" /root/
within 60 has_vip "$second" || fail "$second does not have the VIP a minute after $first stopped"
kubectl get --raw /readyz >/dev/null || fail "the API server does not answer at the VIP"
show -n kube-system exec "fairlead-lb-$second" -c lb -- fairlead-lb status
has_vip "$first" && fail "$first still has the VIP"
show get nodes
printf '\nEvery check passed (%d s).\n' "$SECONDS"
