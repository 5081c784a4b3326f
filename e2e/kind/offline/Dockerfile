# The images that kind, Kubernetes and its tests usually pull, built from Debian packages and from
# the Go module of Kubernetes.

# The sandbox of a pod only has to sleep. A small image matters, because containerd unpacks the image
# once for each of the first pods.
FROM debian:bookworm-slim AS busybox
RUN apt-get update && apt-get install -y busybox-static
FROM scratch AS pause
COPY --from=busybox /bin/busybox /sleep
CMD ["/sleep", "infinity"]

# One image has all programs of the control plane and kube-proxy. A node stores the image once, under
# all names.
FROM debian:bookworm-slim AS kubernetes
RUN apt-get update && apt-get install -y --no-install-recommends \
      ca-certificates conntrack curl iproute2 iptables kmod nftables \
 && rm -rf /var/lib/apt/lists/*
COPY control-plane/ /usr/local/bin/

# The tests of Kubernetes run nc and wget in pods. They expect that wget tries once.
FROM kubernetes AS agnhost
RUN apt-get update && apt-get install -y --no-install-recommends netcat-openbsd wget \
 && rm -rf /var/lib/apt/lists/* && echo "tries = 1" >> /etc/wgetrc
COPY agnhost /
ENTRYPOINT ["/agnhost"]
CMD ["pause"]

FROM kubernetes AS nginx
RUN apt-get update && apt-get install -y --no-install-recommends nginx && rm -rf /var/lib/apt/lists/*

FROM scratch AS coredns
COPY coredns /
ENTRYPOINT ["/coredns"]

FROM debian:bookworm-slim AS containerd
COPY *.deb /
RUN for deb in *.deb; do dpkg-deb -x $deb /x; done

# kind-base is the stage "base" of kind's own Dockerfile. The stages after it compile containerd, runc
# and the network plugins from repositories.
FROM kind-base AS node
RUN clean-install runc && ln -s /usr/sbin/runc /usr/local/sbin/runc
COPY --from=containerd /x/usr/bin/containerd /x/usr/bin/containerd-shim-runc-v2 /x/usr/bin/ctr \
     /usr/local/bin/
COPY --from=containerd /x/usr/lib/cni/ /opt/cni/bin/
RUN ctr oci spec | jq 'del(.process.rlimits) \
      | .hooks.createContainer += [{path: "/kind/bin/mount-product-files.sh"}]' \
    > /etc/containerd/cri-base.json
COPY node/ /usr/bin/
RUN kubeadm version -o short | tr -d '\n' > /kind/version
# kubelet must not kill a control plane that is only slow, nor slow it down with a probe in each second.
RUN mkdir /kind/patches && for name in etcd kube-apiserver kube-scheduler; do \
      echo "{spec: {containers: [{name: $name, livenessProbe: null, readinessProbe: {periodSeconds: 30}}]}}" \
        > "/kind/patches/$name+strategic.yaml"; done
COPY node.sh /usr/local/bin/
RUN sed -i 's|^exec "\$@"|node.sh\n&|' /usr/local/bin/entrypoint
RUN --mount=type=bind,source=images.tar,target=/images.tar \
    (containerd >/dev/null 2>&1 &) && until ctr version >/dev/null 2>&1; do sleep 0.2; done \
 && ctr -n k8s.io images import --no-unpack --label io.cri-containerd.pinned=pinned /images.tar
ENTRYPOINT ["/usr/local/bin/entrypoint", "/sbin/init"]
