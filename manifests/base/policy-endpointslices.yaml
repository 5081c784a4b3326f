# Who may write an EndpointSlice that says Kubernetes made it from the selector of a Service. Pools with untrustedTenants send
# connections to such EndpointSlices only. A tenant may write EndpointSlices of a namespace, with any label. Kubernetes' controller and
# administrators may write the EndpointSlices of every namespace, also of kube-system.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-endpointslices
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [endpointslices]
  matchConditions:
    # Most writes come from Kubernetes' controller, and need no further look.
    - name: not-by-kubernetes
      expression: "!request.userInfo.username.startsWith('system:serviceaccount:kube-system:')"
    - name: claims-to-be-by-kubernetes
      expression: >-
        has(object.metadata.labels) && 'endpointslice.kubernetes.io/managed-by' in object.metadata.labels
        && object.metadata.labels['endpointslice.kubernetes.io/managed-by'] == 'endpointslice-controller.k8s.io'
  validations:
    - expression: authorizer.group('discovery.k8s.io').resource('endpointslices').namespace('kube-system').check('update').allowed()
      message: >-
        label endpointslice.kubernetes.io/managed-by=endpointslice-controller.k8s.io is reserved for the EndpointSlices that
        Kubernetes creates from a Service's selector. Use a different value
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-endpointslices
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  policyName: fairlead-endpointslices
  validationActions: [Deny]
