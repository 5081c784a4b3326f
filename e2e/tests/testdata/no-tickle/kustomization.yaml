# Speakers without tickles, with which the tests of waiting_test.go must fail.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../../manifests
patches:
  - target:
      kind: DaemonSet
      name: fairlead-speaker
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/args/-
        value: --no-tickle
