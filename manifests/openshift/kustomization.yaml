# For the SecurityContextConstraints of OpenShift.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - rbac-speaker.yaml
patches:
  - target:
      kind: Deployment
      name: fairlead-controller
    # OpenShift chooses the user.
    patch: |
      - op: remove
        path: /spec/template/spec/securityContext/runAsUser
      - op: remove
        path: /spec/template/spec/securityContext/runAsGroup
