---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: bgppeers.fairlead.dev
spec:
  group: fairlead.dev
  names:
    kind: BGPPeer
    listKind: BGPPeerList
    plural: bgppeers
    singular: bgppeer
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: AS number of the nodes
      jsonPath: .spec.localASN
      name: ASN
      type: integer
    - description: Sessions that work / all sessions
      jsonPath: .status.sessions
      name: Sessions
      type: string
    - description: Routes that the nodes have sent
      jsonPath: .status.routes
      name: Routes
      type: string
    - description: Sessions whose BFD is up / all sessions
      jsonPath: .status.bfd
      name: BFD
      type: string
    - description: The first sessions that do not work, with the reason
      jsonPath: .status.problem
      name: Problem
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          BGPPeer tells the nodes to which routers they announce VIPs by BGP. The VIPs come from the pools
          with BGP in spec.announce. A password (TCP MD5) is in the Secret fairlead-bgp, in the namespace of
          Fairlead: the key is the name of the BGPPeer.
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
            description: >-
              BGPPeerSpec describes the sessions between nodes and routers. Each node opens the sessions. One
              session carries the IPv4 and the IPv6 VIPs.
            properties:
              addresses:
                description: >-
                  addresses of the routers. If empty, the default gateways of each node are its routers: those
                  for IPv4, or those for IPv6 if the node has no default gateway for IPv4. A link-local
                  address names the interface of the nodes that leads to the router: fe80::1%eth0.
                items:
                  description: RouterAddress is the address of a router. A link-local
                    address may name an interface.
                  maxLength: 61
                  minLength: 2
                  type: string
                  x-kubernetes-validations:
                  - messageExpression: self + ' must be the IP address of a router
                      (192.0.2.1, 2001:db8::1), or a link-local one with the interface
                      of the nodes (fe80::1%eth0)'
                    rule: self.matches('^((25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])[.]){3}(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])$')
                      || self.matches('^[0-9A-Fa-f.]*(:[0-9A-Fa-f.]*){2,8}$') || self.matches('^[Ff][Ee][89ABab][0-9A-Fa-f](:[0-9A-Fa-f]*){2,7}%[^[:space:]/%:]{1,15}$')
                maxItems: 16
                type: array
                x-kubernetes-list-type: set
              asn:
                description: asn is the AS number that the routers must have. If empty,
                  any AS number is accepted.
                format: int64
                maximum: 4294967294
                minimum: 1
                type: integer
                x-kubernetes-validations:
                - message: '23456 and 65535 are reserved (RFC 6793, RFC 7300): use
                    the AS number of your nodes or routers, or a private one (64512
                    to 65534)'
                  rule: self != 23456 && self != 65535
              bfd:
                description: >-
                  bfd detects a dead node or router within a second (3 packets, one every 300 ms). The routers
                  need BFD, too.
                type: boolean
              gracefulRestart:
                description: >-
                  gracefulRestart asks the routers to keep the routes of a node for 30 seconds while its speaker
                  restarts (RFC 4724). Switch it off for routers that also keep the routes after BFD has lost
                  the node. If empty, it is on.
                type: boolean
              holdSeconds:
                default: 9
                description: >-
                  holdSeconds is the time after which a silent node or router counts as dead, without BFD. A
                  router may ask for a shorter time.
                format: int32
                maximum: 3600
                minimum: 3
                type: integer
              localASN:
                description: localASN is the AS number of the nodes.
                format: int64
                maximum: 4294967294
                minimum: 1
                type: integer
                x-kubernetes-validations:
                - message: '23456 and 65535 are reserved (RFC 6793, RFC 7300): use
                    the AS number of your nodes or routers, or a private one (64512
                    to 65534)'
                  rule: self != 23456 && self != 65535
              nodeSelector:
                description: >-
                  nodeSelector limits the nodes that open sessions, for example to the nodes of a rack. If
                  empty, all nodes do.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: >-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: >-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: >-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: >-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
              sourceAddress:
                description: >-
                  sourceAddress is the address from which the sessions come. Only one node has this address, so
                  select this node with nodeSelector. If empty, the node's route to the router decides.
                maxLength: 45
                type: string
                x-kubernetes-validations:
                - messageExpression: self + ' must be an IP address of a node (192.0.2.11,
                    2001:db8::11); for the addresses of several nodes use sourceInterface'
                  rule: self.matches('^((25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])[.]){3}(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])$')
                    || self.matches('^[0-9A-Fa-f.]*(:[0-9A-Fa-f.]*){2,8}$')
              sourceInterface:
                description: >-
                  sourceInterface is the interface of each node from whose address the sessions come, for
                  example lo with an address that the routers reach by several links.
                pattern: ^[^\s/]{1,15}$
                type: string
            required:
            - localASN
            type: object
            x-kubernetes-validations:
            - message: 'sourceAddress and sourceInterface both choose the address
                from which sessions come: remove one of the two'
              rule: '!has(self.sourceAddress) || !has(self.sourceInterface)'
            - message: 'sourceAddress and all addresses must be of one family: create
                a BGPPeer for each family'
              rule: '!has(self.sourceAddress) || !has(self.addresses) || self.addresses.all(a,
                a.contains('':'') == self.sourceAddress.contains('':''))'
          status:
            description: BGPPeerStatus describes the sessions of all nodes.
            properties:
              bfd:
                description: bfd counts the sessions whose BFD is up, as "up/all".
                  It is empty without spec.bfd.
                type: string
              problem:
                description: problem names the first sessions that are not established,
                  with the reason.
                type: string
              routes:
                description: routes counts the routes that the nodes have sent to
                  the routers.
                type: string
              sessions:
                description: sessions counts the sessions, as "established/all".
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
