# Only the relay for the PROXY protocol. Apply it in addition to any other directory.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - relay.yaml
# The base gives the image, and nothing else.
replacements:
  - source:
      kind: DaemonSet
      name: fairlead-speaker
      fieldPath: spec.template.spec.containers.0.image
    targets:
      - select:
          name: fairlead-relay
        fieldPaths: [spec.template.spec.containers.0.image]
patches:
  - target:
      labelSelector: app.kubernetes.io/component!=relay
    patch: |
      kind: Any
      metadata:
        name: any
        annotations:
          config.kubernetes.io/local-config: "true"
