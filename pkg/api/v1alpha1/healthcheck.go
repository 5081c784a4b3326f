package v1alpha1

// HealthCheck configures how speakers check whether a backend answers, in addition to the readiness
// that Kubernetes reports. A failed backend gets no new connections, and loses its established
// connections after removeAfterSeconds. If fewer than quorum backends are up, lastResort and
// whenAllFail decide where connections go.
//
// +kubebuilder:validation:XValidation:rule="self.type.startsWith('HTTP') || !has(self.path) && !has(self.host)",message="path, host, expectedCodes and bodyContains are for the types HTTP and HTTPS: set type to one of them, or remove these fields"
// +kubebuilder:validation:XValidation:rule="self.type.startsWith('HTTP') || !has(self.expectedCodes) && !has(self.bodyContains)",message="path, host, expectedCodes and bodyContains are for the types HTTP and HTTPS: set type to one of them, or remove these fields"
// +kubebuilder:validation:XValidation:rule="self.type == 'HTTPS' || !has(self.verifyCertificate) || !self.verifyCertificate",message="verifyCertificate is for type HTTPS: set type to HTTPS, or remove verifyCertificate"
// +kubebuilder:validation:XValidation:rule="!has(self.caBundle) || has(self.verifyCertificate) && self.verifyCertificate",message="caBundle is only used to verify certificates: set verifyCertificate to true, or remove caBundle"
// +kubebuilder:validation:XValidation:rule="self.type == 'UDP' || !has(self.payload) && !has(self.expectedReply)",message="payload and expectedReply are for type UDP: set type to UDP, or remove these fields"
// +kubebuilder:validation:XValidation:rule="self.type == 'GRPC' || !has(self.grpcService)",message="grpcService is for type GRPC: set type to GRPC, or remove grpcService"
type HealthCheck struct {
	// type of the check. TCP succeeds if a connection can be opened. HTTP and HTTPS succeed if a
	// GET request returns an expected status code. UDP succeeds if the backend answers a datagram,
	// or at least does not refuse it. GRPC succeeds if the backend's health service
	// (grpc.health.v1, without TLS) returns SERVING.
	// +kubebuilder:default=TCP
	// +optional
	Type HealthCheckType `json:"type,omitempty"`

	// port of the backend to check. If empty, the check uses the port that receives the connections.
	// Then type UDP checks only UDP frontends, and the other types check only TCP frontends,
	// because a server need not listen on the same port with both protocols.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +optional
	Port int32 `json:"port,omitempty"`

	// path of the GET request, optionally with a query. If empty, the path is "/".
	// +kubebuilder:validation:MaxLength=1024
	// +kubebuilder:validation:Pattern=`^/[!-~]*$`
	// +optional
	Path string `json:"path,omitempty"`

	// host is the Host header of the GET request, and for HTTPS also the server name in the TLS
	// handshake. If empty, the header contains the address of the backend, and the handshake has
	// no server name.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[0-9A-Za-z._:\[\]-]+$`
	// +optional
	Host string `json:"host,omitempty"`

	// expectedCodes are the HTTP status codes of a healthy backend. An entry is a code ("204") or
	// an inclusive range ("200-399"). If empty, 200-399 is used. Redirects are not followed.
	// +kubebuilder:validation:MaxItems=16
	// +listType=set
	// +optional
	ExpectedCodes []StatusCodes `json:"expectedCodes,omitempty"`

	// bodyContains is a text that must appear in the first 64 KiB of the response body. The
	// comparison is case-sensitive. If empty, only the status code decides.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	// +optional
	BodyContains string `json:"bodyContains,omitempty"`

	// verifyCertificate makes an HTTPS check fail if the certificate is not valid for the host
	// field (or for the backend's address if host is empty). The certificate must be signed by an
	// authority in caBundle, or by an authority of the speaker's system if caBundle is empty. The
	// default is false, as in keepalived, because a check only tests whether the backend answers.
	// +optional
	VerifyCertificate bool `json:"verifyCertificate,omitempty"`

	// caBundle contains the PEM certificates of the authorities that verifyCertificate trusts. If
	// empty, the authorities of the speaker's system are used.
	// +kubebuilder:validation:MaxLength=16384
	// +kubebuilder:validation:Pattern=`^\s*-----BEGIN CERTIFICATE-----`
	// +optional
	CABundle string `json:"caBundle,omitempty"`

	// payload is the content of the datagram of a UDP check, in base64. If empty, the datagram is
	// empty.
	// +kubebuilder:validation:MaxLength=2048
	// +optional
	Payload []byte `json:"payload,omitempty"`

	// expectedReply must appear somewhere in the reply to a UDP check, in base64. If empty, any
	// reply counts as success, and so does silence unless an ICMP error arrives within half a
	// second. Hosts limit their ICMP errors (Linux sends about one per second to each peer). Set
	// expectedReply if many ports of one host are checked, because a missing ICMP error then
	// proves little.
	// +kubebuilder:validation:MaxLength=2048
	// +optional
	ExpectedReply []byte `json:"expectedReply,omitempty"`

	// grpcService is the name of the service whose status a GRPC check requests. If empty, the
	// check requests the status of the whole server.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[!-~]*$`
	// +optional
	GRPCService string `json:"grpcService,omitempty"`

	// intervalSeconds is the time between the starts of two checks. The speaker varies the interval
	// randomly by up to a tenth, so that the checks of many nodes do not synchronise. A check
	// longer than the interval delays the next check.
	// +kubebuilder:default=5
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=3600
	// +optional
	IntervalSeconds int32 `json:"intervalSeconds,omitempty"`

	// retrySeconds is the time until the next check after a result that contradicts the state of
	// the backend. A short time shows sooner whether a healthy backend is really down. If empty,
	// the next check waits for the interval.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=3600
	// +optional
	RetrySeconds int32 `json:"retrySeconds,omitempty"`

	// timeoutSeconds is the time after which an unanswered check has failed.
	// +kubebuilder:default=2
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=60
	// +optional
	TimeoutSeconds int32 `json:"timeoutSeconds,omitempty"`

	// rise is the number of consecutive successful checks that turn a failed backend healthy.
	// +kubebuilder:default=2
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	// +optional
	Rise int32 `json:"rise,omitempty"`

	// fall is the number of consecutive failed checks that turn a healthy backend unhealthy. A new
	// backend counts as healthy until its first check, and the result of the first check applies at
	// once.
	// +kubebuilder:default=3
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	// +optional
	Fall int32 `json:"fall,omitempty"`

	// removeAfterSeconds is the time for which a failed backend keeps its established connections.
	// After that time the speaker removes the backend from IPVS. The connections then break, and
	// the clients connect to another backend. 0 removes a failed backend at once, as keepalived
	// does by default. A large value behaves like keepalived's inhibit_on_failure. UDP and SCTP
	// backends are always removed at once, because a client would otherwise stay with the failed
	// backend for as long as the client sends.
	// +kubebuilder:default=60
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=86400
	// +optional
	RemoveAfterSeconds *int32 `json:"removeAfterSeconds,omitempty"`

	// quorum is the number of a frontend's backends that must be healthy. With fewer healthy
	// backends, connections go to lastResort. If lastResort is empty, whenAllFail decides, as if
	// all backends had failed.
	// +kubebuilder:default=1
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000
	// +optional
	Quorum int32 `json:"quorum,omitempty"`

	// whenAllFail decides what happens to connections if fewer than quorum backends are healthy and
	// lastResort is empty. Open sends connections to all backends as if there were no health check,
	// because an attempt is better than refusing all clients. Closed refuses all clients with an
	// ICMP error (port unreachable). With Closed, a new backend of kind Static or Nodes gets no
	// connections until it has passed its first check.
	// +kubebuilder:default=Open
	// +optional
	WhenAllFail FailurePolicy `json:"whenAllFail,omitempty"`

	// lastResort lists backends that get the connections while fewer than quorum backends are
	// healthy, for example a server with an error page (sorry_server in keepalived). An entry is
	// address:port, with IPv6 addresses in brackets. A frontend uses the entries of its VIP's
	// family. The backends in lastResort are not checked.
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MinLength=4
	// +kubebuilder:validation:items:MaxLength=47
	// +kubebuilder:validation:items:Pattern=`^([0-9.]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$`
	// +listType=set
	// +optional
	LastResort []string `json:"lastResort,omitempty"`
}

// FailurePolicy decides what happens to new connections if a frontend has too few healthy backends.
//
// +kubebuilder:validation:Enum=Open;Closed
type FailurePolicy string

// The failure policies.
const (
	FailOpen   FailurePolicy = "Open"
	FailClosed FailurePolicy = "Closed"
)

// HealthCheckType is the protocol of a health check.
//
// +kubebuilder:validation:Enum=TCP;HTTP;HTTPS;UDP;GRPC
type HealthCheckType string

// The types of checks.
const (
	CheckTCP   HealthCheckType = "TCP"
	CheckHTTP  HealthCheckType = "HTTP"
	CheckHTTPS HealthCheckType = "HTTPS"
	CheckUDP   HealthCheckType = "UDP"
	CheckGRPC  HealthCheckType = "GRPC"
)

// StatusCodes is an HTTP status code, or an inclusive range of status codes.
//
// +kubebuilder:validation:MaxLength=7
// +kubebuilder:validation:Pattern=`^[1-5][0-9]{2}(-[1-5][0-9]{2})?$`
type StatusCodes string

// Defaults of a HealthCheck. Rise and fall are the defaults of HAProxy (configuration manual,
// section 5.2). As in HAProxy, the first check applies at once. The interval and the timeout are
// between HAProxy's 2 s and the kubelet's 10 s and 1 s. The quorum of 1 is keepalived's default.
// Keepalived removes a failed backend at once; a delay of one minute gives a restarting backend
// time to return before its connections break.
const (
	DefaultCheckPath            = "/"
	DefaultCheckCodes           = StatusCodes("200-399")
	DefaultCheckIntervalSeconds = 5
	DefaultCheckTimeoutSeconds  = 2
	DefaultCheckRise            = 2
	DefaultCheckFall            = 3
	DefaultRemoveAfterSeconds   = 60
	DefaultQuorum               = 1
)

// DefaultDrainSeconds is the default of drainSeconds for backends that are no pods. AWS load
// balancers have the same deregistration delay.
const DefaultDrainSeconds = 300

// Event reasons of a VIP that concern its backends.
const (
	VIPReasonBackendDown = "BackendDown"
	VIPReasonBackendUp   = "BackendUp"
	// VIPReasonQuorumLost reports a frontend with fewer healthy backends than its quorum.
	// VIPReasonQuorumBack reports that the frontend has enough again.
	VIPReasonQuorumLost = "QuorumLost"
	VIPReasonQuorumBack = "QuorumRestored"
	// VIPReasonDrainEnded reports a backend that still had connections when its drain time ended.
	VIPReasonDrainEnded = "DrainDeadline"
	// VIPReasonHandoverEnded reports the reset of connections from before a planned move.
	VIPReasonHandoverEnded = "HandoverEnded"
)
