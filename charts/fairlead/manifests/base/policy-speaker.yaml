# What speakers may write into Leases. A role cannot say it: the token of any one node could take all VIPs, or stop the controller.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-speaker-leases
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE, DELETE]
        resources: [leases]
  matchConditions:
    - name: by-a-speaker
      expression: request.userInfo.username == 'system:serviceaccount:' + request.namespace + ':fairlead-speaker'
  variables:
    # The API server knows it from the token, which is bound to the speaker's pod.
    - name: node
      expression: >-
        has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
        ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
    - name: name
      expression: "request.operation == 'DELETE' ? oldObject.metadata.name : object.metadata.name"
    - name: annotations
      expression: "request.operation != 'DELETE' && has(object.metadata.annotations) ? object.metadata.annotations : {}"
    # "node/epoch" of who holds the Lease after the write; empty for nobody.
    - name: holder
      expression: "request.operation != 'DELETE' && has(object.spec.holderIdentity) ? object.spec.holderIdentity : ''"
  validations:
    - expression: variables.node != ''
      message: >-
        this speaker's ServiceAccount token does not contain a node name. Use a token that is bound to the pod, and
        enable the API server's feature gate ServiceAccountTokenPodNodeInfo, which is on by default
    - expression: variables.name.startsWith('speaker-') || variables.name.startsWith('vip-') || variables.name == 'roster'
      message: speakers may only write the Leases named speaker-NODE, vip-NAME and roster
    # A speaker renews the heartbeat of its own node. To revoke another's it empties that, and signs.
    - expression: |-
        !variables.name.startsWith('speaker-')
        || (variables.name == 'speaker-' + variables.node
            ? variables.holder == '' || variables.holder.startsWith(variables.node + '/')
            : request.operation == 'UPDATE' && variables.holder == ''
              && 'fairlead.dev/revoked-by' in variables.annotations
              && variables.annotations['fairlead.dev/revoked-by'] == variables.node)
      messageExpression: >-
        'the speaker on node ' + variables.node + ' may not renew, create or delete Lease ' + variables.name
        + ' for another node. It may only mark that speaker as failed, with fairlead.dev/revoked-by set to its own node'
    - expression: |-
        variables.name.startsWith('speaker-') || request.operation == 'DELETE'
        || ('fairlead.dev/written-by' in variables.annotations
            && variables.annotations['fairlead.dev/written-by'].startsWith(variables.node + '/'))
      messageExpression: >-
        'the speaker on node ' + variables.node + ' must identify itself in the annotation fairlead.dev/written-by of Lease '
        + variables.name
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-speaker-leases
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  policyName: fairlead-speaker-leases
  validationActions: [Deny]
---
# A speaker answers only the questions to its own node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-speaker-queries
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [fairlead.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [nodequeries/status]
  matchConditions:
    - name: by-a-speaker
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:fairlead-speaker$')
  validations:
    - expression: >-
        has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
        && request.userInfo.extra['authentication.kubernetes.io/node-name'][0] == oldObject.spec.node
      message: a speaker may only answer NodeQueries for its own node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-speaker-queries
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  policyName: fairlead-speaker-queries
  validationActions: [Deny]
