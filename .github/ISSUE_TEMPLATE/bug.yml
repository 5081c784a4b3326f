name: Something does not work
description: An address does not answer, a Service gets none, a program fails
labels: [bug]
body:
  - type: textarea
    attributes:
      label: What did you do, what did you expect, and what happened?
    validations: {required: true}
  - type: textarea
    attributes:
      label: Output of `kubectl fairlead why NAMESPACE/SERVICE`, or of `kubectl describe service` and `kubectl get vips.fairlead.dev -o wide`
      render: text
    validations: {required: true}
  - type: textarea
    attributes:
      label: Logs of the speaker that holds the VIP, or that should
      description: kubectl -n fairlead-system logs POD -c speaker
      render: text
  - type: input
    attributes:
      label: Versions
      description: fairlead-controller --version, kubectl version, kernel, network plugin, mode of kube-proxy
    validations: {required: true}
