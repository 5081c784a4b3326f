---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: nodequeries.fairlead.dev
spec:
  group: fairlead.dev
  names:
    kind: NodeQuery
    listKind: NodeQueryList
    plural: nodequeries
    singular: nodequery
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.node
      name: Node
      type: string
    - jsonPath: .spec.topic
      name: Topic
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          NodeQuery is a request from kubectl fairlead to the speaker on one node, together with the response. RBAC
          controls who may send one. The plugin deletes it after a few seconds, or the controller does so later.
        properties:
          apiVersion:
            description: >-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: >-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: NodeQuerySpec is the question.
            properties:
              node:
                description: node whose speaker should respond.
                maxLength: 253
                minLength: 1
                type: string
              parameters:
                description: parameters of the topic, as JSON.
                maxLength: 4096
                type: string
              topic:
                description: topic of the request, such as Test.
                maxLength: 63
                minLength: 1
                type: string
            required:
            - node
            - topic
            type: object
            x-kubernetes-validations:
            - message: 'a question cannot be changed: create another NodeQuery'
              rule: self == oldSelf
          status:
            description: NodeQueryStatus is written once, by the speaker of the node.
            properties:
              answer:
                description: answer is JSON, compressed by gzip. Its format depends
                  on the topic, and is not a stable API.
                format: byte
                type: string
              refusal:
                description: refusal says why there is no answer.
                maxLength: 1024
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
