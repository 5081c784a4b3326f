# For nodes that load the kernel modules at boot. Talos gives no container the right to load modules.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - target:
      kind: DaemonSet
      name: fairlead-speaker
    patch: |
      - op: remove
        path: /spec/template/spec/initContainers
      # It was the only one to read them.
      - op: test
        path: /spec/template/spec/volumes/1/name
        value: modules
      - op: remove
        path: /spec/template/spec/volumes/1
      # The SELinux policy of Talos has other types.
      - op: remove
        path: /spec/template/spec/securityContext/seLinuxOptions
