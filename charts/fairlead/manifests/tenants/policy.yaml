# Keeps tenants from taking connections to foreign addresses (CVE-2020-8554). The same as the admission plugin
# DenyServiceExternalIPs: nobody adds an address, and those that a Service has may stay.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-external-ips
  labels:
    app.kubernetes.io/name: fairlead
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [services]
  variables:
    - name: before
      expression: "oldObject != null && has(oldObject.spec.externalIPs) ? oldObject.spec.externalIPs : []"
  validations:
    - expression: "!has(object.spec.externalIPs) || object.spec.externalIPs.all(ip, ip in variables.before)"
      message: >-
        spec.externalIPs is not allowed in this cluster, because it can intercept traffic to any address. To request an
        address from a VIPPool, use type LoadBalancer and the annotation fairlead.dev/addresses
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-external-ips
  labels:
    app.kubernetes.io/name: fairlead
spec:
  policyName: fairlead-external-ips
  validationActions: [Deny]
---
# Keeps tenants from sending connections to foreign pods (CVE-2021-25740). Whoever may write endpoints in all namespaces is no
# tenant: administrators, and the controllers of Kubernetes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-endpoints
  labels:
    app.kubernetes.io/name: fairlead
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [endpointslices]
      # Kubernetes copies them to EndpointSlices.
      - apiGroups: [""]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [endpoints]
  validations:
    - expression: authorizer.group(request.resource.group).resource(request.resource.resource).check('update').allowed()
      messageExpression: >-
        'you may not write ' + request.resource.resource + ' manually, because they could point to the pods of other tenants. Set
        spec.selector of the Service instead, or ask an administrator for permission to update ' + request.resource.resource + ' in all namespaces'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-endpoints
  labels:
    app.kubernetes.io/name: fairlead
spec:
  policyName: fairlead-endpoints
  validationActions: [Deny]
