package viprequest

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// minCheckInterval is the shortest interval that a Service may set, in seconds. The limit exists
// because every node checks every backend.
const minCheckInterval = 5

// serviceCheck has the health check fields that a Service may set. None of them can direct a check anywhere except the
// backend port that the Service's own connections use. The other fields of v1alpha1.HealthCheck could affect other
// hosts and ports, so only a pool may set them.
type serviceCheck struct {
	Type               v1alpha1.HealthCheckType `json:"type,omitempty"`
	Path               string                   `json:"path,omitempty"`
	Host               string                   `json:"host,omitempty"`
	ExpectedCodes      []v1alpha1.StatusCodes   `json:"expectedCodes,omitempty"`
	GRPCService        string                   `json:"grpcService,omitempty"`
	IntervalSeconds    int32                    `json:"intervalSeconds,omitempty"`
	TimeoutSeconds     int32                    `json:"timeoutSeconds,omitempty"`
	Rise               int32                    `json:"rise,omitempty"`
	Fall               int32                    `json:"fall,omitempty"`
	RemoveAfterSeconds *int32                   `json:"removeAfterSeconds,omitempty"`
}

// serviceCheckFields are the names of the fields of serviceCheck.
var serviceCheckFields = []string{"type", "path", "host", "expectedCodes", "grpcService",
	"intervalSeconds", "timeoutSeconds", "rise", "fall", "removeAfterSeconds"}

// poolCheckFields are the fields of v1alpha1.HealthCheck that only a pool may set.
var poolCheckFields = []string{"port", "bodyContains", "verifyCertificate", "caBundle", "payload",
	"expectedReply", "retrySeconds", "quorum", "whenAllFail", "lastResort"}

// yamlReference matches an anchor (&name) or an alias (*name) at a position where YAML allows it.
var yamlReference = regexp.MustCompile(`(^|[\s\[{,:])[&*]`)

// parseHealthCheck reads the health check of a Service. It returns nil if the Service has none, and the
// check of the pool then applies. The API server validates the values when the controller writes
// the VIP.
func parseHealthCheck(svc *corev1.Service) (*v1alpha1.HealthCheck, error) {
	text := annotation(svc, AnnotationHealthCheck)
	if text == "" {
		return nil, nil
	}

	fail := func(problem, remedy string) (*v1alpha1.HealthCheck, error) {
		return nil, &Error{"annotation " + AnnotationHealthCheck, text, problem, remedy}
	}
	if yamlReference.MatchString(text) {
		return fail("has a YAML anchor (&) or alias (*)", "replace each alias with its value")
	}

	fields := map[string]json.RawMessage{}
	if err := yaml.UnmarshalStrict([]byte(text), &fields); err != nil {
		return fail("is not a valid health check ("+err.Error()+")",
			"use the form {type: HTTP, path: /healthz}")
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		switch {
		case slices.Contains(poolCheckFields, name):
			return fail("has the field "+name+", which can only be set in a VIPPool",
				"remove the field, or ask the administrator of the VIPPool to set "+
					"spec.healthCheck."+name)
		case !slices.Contains(serviceCheckFields, name):
			return fail(fmt.Sprintf("has the unknown field %q", name),
				"use the fields "+strings.Join(serviceCheckFields, ", "))
		}
	}

	var check serviceCheck
	if err := yaml.UnmarshalStrict([]byte(text), &check); err != nil {
		return fail("is not a valid health check ("+err.Error()+")",
			"use the form {type: HTTP, path: /healthz, intervalSeconds: 10}")
	}
	if _, isSet := fields["intervalSeconds"]; isSet && check.IntervalSeconds < minCheckInterval {
		return fail(fmt.Sprintf("has intervalSeconds %d, which is too short", check.IntervalSeconds),
			fmt.Sprintf("use %d or more, or ask the administrator of the VIPPool to set spec.healthCheck.intervalSeconds", minCheckInterval))
	}
	for _, codes := range check.ExpectedCodes {
		if first, last, isRange := strings.Cut(string(codes), "-"); isRange && first > last {
			return fail(fmt.Sprintf("has the expectedCodes %.20q, which end before they begin", codes), "use a range such as 200-399")
		}
	}

	return &v1alpha1.HealthCheck{
		Type: check.Type, Path: check.Path, Host: check.Host, ExpectedCodes: check.ExpectedCodes,
		GRPCService: check.GRPCService, IntervalSeconds: check.IntervalSeconds,
		TimeoutSeconds: check.TimeoutSeconds, Rise: check.Rise, Fall: check.Fall,
		RemoveAfterSeconds: check.RemoveAfterSeconds,
	}, nil
}
