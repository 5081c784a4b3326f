apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - fairlead.dev_bgppeers.yaml
  - fairlead.dev_nodequeries.yaml
  - fairlead.dev_vippools.yaml
  - fairlead.dev_vips.yaml
