# ../cluster.sh reads this file when kind has made the cluster.

# All nodes share one processor. With the default weights, the workers and each kubectl starve the API server until the
# controllers lose their Lease. So the control plane gets four times the weight of a worker, and its pods get most of that.
docker update --cpu-shares 10240 "$cluster-control-plane" >/dev/null
docker exec "$cluster-control-plane" sh -ec '
  systemctl set-property --runtime kubelet.slice CPUWeight=400
  systemctl set-property --runtime kubelet.service CPUWeight=10'

. "$(dirname "${BASH_SOURCE[0]}")/cni.sh"
