# The base, with metrics that Prometheus can scrape. They show the names, addresses and traffic of all Services to any host or pod.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - target:
      kind: DaemonSet|Deployment
      name: fairlead-speaker|fairlead-controller
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/args/-
        value: --remote-metrics=true
      - op: replace
        path: /spec/template/metadata/annotations/prometheus.io~1scrape
        value: "true"
