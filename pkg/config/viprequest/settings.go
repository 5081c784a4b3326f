package viprequest

import (
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// Annotations with which a Service overrides the settings of its pool.
const (
	// AnnotationBackend is the kind of the backends: Pods, NodePort or Nodes.
	AnnotationBackend = v1alpha1.GroupName + "/backend"
	// AnnotationBackendPort is the port of backends of kind Nodes.
	AnnotationBackendPort = v1alpha1.GroupName + "/backend-port"
	// AnnotationBackendNodes is a label selector (role=ingress) for nodes of the kinds NodePort and
	// Nodes.
	AnnotationBackendNodes = v1alpha1.GroupName + "/backend-nodes"
	// AnnotationForwarding is Masquerade, Direct, Tunnel, Transparent or ServiceProxy.
	AnnotationForwarding = v1alpha1.GroupName + "/forwarding"
	// AnnotationProxyProtocol is the version of the PROXY protocol for the TCP ports: v1, v2 or none. With ports of the
	// Service (v2:80,443), only these get a header.
	AnnotationProxyProtocol = v1alpha1.GroupName + "/proxy-protocol"
	// AnnotationScheduler is the name of an IPVS scheduler.
	AnnotationScheduler = v1alpha1.GroupName + "/scheduler"
	// AnnotationHealthCheck contains the fields of a health check that a Service may set, in YAML
	// or JSON ({type: HTTP, path: /healthz}).
	AnnotationHealthCheck = v1alpha1.GroupName + "/health-check"
	// AnnotationPortRanges adds port ranges to the Service (10000-20000/UDP,30000-30100/TCP). Pods get each port unchanged.
	AnnotationPortRanges = v1alpha1.GroupName + "/port-ranges"
	// AnnotationEgress makes the VIP the source IP of the pods' connections to hosts outside the cluster: "true" for all
	// destinations, or a list of networks. The pool must have allowEgress.
	AnnotationEgress = v1alpha1.GroupName + "/egress"
)

// maxAffinity is the largest sessionAffinityConfig.clientIP.timeoutSeconds that the API server
// accepts, in seconds. defaultAffinity is the value that the API server sets by default
// (k8s.io/api/core/v1, DefaultClientIPServiceAffinitySeconds).
const (
	maxAffinity     = 86400
	defaultAffinity = corev1.DefaultClientIPServiceAffinitySeconds
)

// readSettings reads the common settings of all frontends of a Service.
func (r *Request) readSettings(svc *corev1.Service) {
	out := &r.settings
	var err error
	out.Backends, err = parseBackends(svc)
	r.Reject(AnnotationBackend, err)
	if err == nil {
		r.Reject(missingOrMisspelled(svc, AnnotationBackend), checkUnusedBackendAnnotations(svc, out.Backends))
	}

	out.Forwarding, err = oneOf(svc, AnnotationForwarding, v1alpha1.ForwardMasquerade,
		v1alpha1.ForwardDirect, v1alpha1.ForwardTunnel, v1alpha1.ForwardTransparent, v1alpha1.ForwardServiceProxy)
	r.Reject(AnnotationForwarding, err)
	out.Scheduler, err = oneOf(svc, AnnotationScheduler, v1alpha1.Schedulers...)
	r.Reject(AnnotationScheduler, err)
	out.HealthCheck, err = parseHealthCheck(svc)
	r.Reject(AnnotationHealthCheck, err)

	if svc.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
		out.ExternalTrafficPolicy = svc.Spec.ExternalTrafficPolicy
		out.HealthCheckNodePort = svc.Spec.HealthCheckNodePort
	}
	if svc.Spec.SessionAffinity == corev1.ServiceAffinityClientIP {
		out.AffinitySeconds = defaultAffinity
		if config := svc.Spec.SessionAffinityConfig; config != nil && config.ClientIP != nil &&
			config.ClientIP.TimeoutSeconds != nil {
			out.AffinitySeconds = min(*config.ClientIP.TimeoutSeconds, maxAffinity)
		}
	}
}

func annotation(svc *corev1.Service, name string) string {
	return strings.TrimSpace(svc.Annotations[name])
}

// oneOf reads an annotation. The value must be one of the words, in upper or lower case. Without
// the annotation the result is empty.
func oneOf[T ~string](svc *corev1.Service, name string, words ...T) (T, error) {
	text := annotation(svc, name)
	if text == "" {
		return "", nil
	}
	valid := make([]string, 0, len(words))
	for _, word := range words {
		if strings.EqualFold(text, string(word)) {
			return word, nil
		}
		valid = append(valid, string(word))
	}
	return "", &Error{"annotation " + name, text, "is not a valid value",
		"use one of " + strings.Join(valid, ", ")}
}

// parseBackends returns the backends that a Service requests, or nil if the setting of the pool applies.
func parseBackends(svc *corev1.Service) (*v1alpha1.Backends, error) {
	kind, err := oneOf(svc, AnnotationBackend, v1alpha1.BackendPods, v1alpha1.BackendNodePort,
		v1alpha1.BackendNodes)
	if err != nil || kind == "" {
		return nil, err
	}

	out := &v1alpha1.Backends{Kind: kind}
	if port := annotation(svc, AnnotationBackendPort); port != "" && kind == v1alpha1.BackendNodes {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 {
			return nil, &Error{"annotation " + AnnotationBackendPort, port, "is not a port",
				"use a number from 1 to 65535"}
		}
		out.Port = int32(number)
	}

	if nodes := annotation(svc, AnnotationBackendNodes); nodes != "" && kind != v1alpha1.BackendPods {
		out.NodeSelector, err = metav1.ParseToLabelSelector(nodes)
		if err != nil {
			return nil, &Error{"annotation " + AnnotationBackendNodes, nodes,
				"is not a label selector (" + err.Error() + ")",
				"use the form role=ingress,zone in (a,b)"}
		}
	}
	return out, nil
}

// checkUnusedBackendAnnotations returns an error if an annotation does not apply to the kind of the backends, which may be nil.
func checkUnusedBackendAnnotations(svc *corev1.Service, backends *v1alpha1.Backends) error {
	if port := annotation(svc, AnnotationBackendPort); port != "" && (backends == nil || backends.Port == 0) {
		return &Error{"annotation " + AnnotationBackendPort, port,
			"applies only to backends of kind Nodes",
			"add annotation " + AnnotationBackend + "=Nodes, or remove this annotation"}
	}
	if nodes := annotation(svc, AnnotationBackendNodes); nodes != "" && (backends == nil || backends.NodeSelector == nil) {
		return &Error{"annotation " + AnnotationBackendNodes, nodes,
			"applies only to backends of kind Nodes or NodePort",
			"add annotation " + AnnotationBackend + " with the value Nodes or NodePort, or remove this annotation"}
	}
	return nil
}
