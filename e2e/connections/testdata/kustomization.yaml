# The manifests with the failover timeout that the manual advises for machines that pause, so that a busy machine moves no VIP.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../manifests
patches:
  - target:
      kind: DaemonSet
      name: fairlead-speaker
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/args/-
        value: --failover-timeout=3s
