package connectivity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// largePadding makes a request fill a packet of 1,500 bytes. Servers take headers of 4 KiB at least.
	largePadding = 2000
	// refusedOnWindows is WSAECONNREFUSED.
	refusedOnWindows   = syscall.Errno(10061)
	acceptsConnections = "accepts connections"
	answersRequest     = "answers GET"
	repliesDetail      = "replies to a datagram"
	quietDetail        = "no datagram is refused, and silence proves nothing"
	schemeHTTP         = "http"
	schemeHTTPS        = "https"
)

// RequestUsage describes the flag --http.
const RequestUsage = "send GET requests for this `PATH` to each TCP port; a URL such as https://NAME/PATH also sets TLS and the host name"

// Request is the value of the flag --http. Only the caller asks for the path: the right to question speakers shall
// not open every page of every pod.
type Request struct{ Scheme, Host, Path string }

// ParseRequest reads a path, or a URL whose host is only a name for the request. An empty text is no request.
func ParseRequest(text string) (Request, error) {
	if text == "" {
		return Request{}, nil
	}
	parsed, err := url.Parse(text)
	isPath := err == nil && parsed.Scheme == "" && parsed.Host == "" && strings.HasPrefix(text, "/")
	isURL := err == nil && (parsed.Scheme == schemeHTTP || parsed.Scheme == schemeHTTPS) && isHost(parsed.Host)
	if !isPath && !isURL || strings.Contains(text, " ") {
		return Request{}, fmt.Errorf("--http is %q: write a path such as /healthz, or a URL such as https://shop.example/healthz", text)
	}
	return Request{Scheme: parsed.Scheme, Host: parsed.Host, Path: parsed.RequestURI()}, nil
}

func isHost(text string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyz0123456789-_.:[]"
	return text != "" && len(text) < 260 && strings.Trim(strings.ToLower(text), allowed) == ""
}

// addSchemes tells the nodes what the user and the Service say about the ports.
func (q *Question) addSchemes(request Request, service *corev1.Service) {
	q.Schemes, q.Host = map[string]string{}, request.Host
	if request.Path != "" {
		q.Schemes[""] = request.Scheme
	}
	if service == nil {
		return
	}
	known := map[string]string{"http": schemeHTTP, "kubernetes.io/ws": schemeHTTP, "https": schemeHTTPS, "kubernetes.io/wss": schemeHTTPS}
	for _, port := range service.Spec.Ports {
		const most = 120 // a question has up to 4,096 bytes
		if port.AppProtocol != nil && len(q.Schemes) < most {
			q.Schemes[fmt.Sprintf("%d/%s", port.Port, port.Protocol)] = known[strings.ToLower(*port.AppProtocol)]
		}
	}
}

// schemeOf returns what a TCP port says of itself by its health check, its name or its number, or "".
func schemeOf(f *v1alpha1.Frontend) string {
	words := strings.Split(f.PortName, "-")
	switch {
	case checksOwnPort(f, v1alpha1.CheckHTTPS), slices.Contains(words, schemeHTTPS):
		return schemeHTTPS
	case checksOwnPort(f, v1alpha1.CheckHTTP), slices.Contains(words, schemeHTTP):
		return schemeHTTP
	case checksOwnPort(f, v1alpha1.CheckGRPC), slices.Contains([]string{"tcp", "tls", "grpc", "h2c"}, words[0]):
		return ""
	}
	return map[int32]string{80: schemeHTTP, 443: schemeHTTPS}[f.Port]
}

func checksOwnPort(f *v1alpha1.Frontend, kind v1alpha1.HealthCheckType) bool {
	return f.HealthCheck != nil && f.HealthCheck.Type == kind && f.HealthCheck.Port == 0
}

// requestFor returns the most that is safe to send to a frontend and its backends: a GET request, a handshake, or
// a datagram. The type is empty for SCTP.
func (q Question) requestFor(f *v1alpha1.Frontend) model.Check {
	switch {
	case f.Protocol == corev1.ProtocolUDP && checksOwnPort(f, v1alpha1.CheckUDP):
		return model.Check{Type: model.CheckUDP, Payload: string(f.HealthCheck.Payload), Reply: string(f.HealthCheck.ExpectedReply)}
	case f.Protocol == corev1.ProtocolUDP:
		return model.Check{Type: model.CheckUDP}
	case f.Protocol != corev1.ProtocolTCP:
		return model.Check{}
	}
	scheme, told := q.Schemes[portOf(f)]
	if !told {
		scheme = schemeOf(f)
	}
	if wished, all := q.Schemes[""]; all && (wished != "" || scheme == "") {
		scheme = cmp.Or(wished, schemeHTTP)
	}
	if scheme == "" || !q.Thorough {
		return model.Check{Type: model.CheckTCP}
	}
	check := model.Check{Type: model.CheckHTTP, Path: "/"}
	if scheme == schemeHTTPS {
		check.Type = model.CheckHTTPS
	}
	if checksOwnPort(f, v1alpha1.HealthCheckType(check.Type)) {
		check.Path, check.Host = cmp.Or(f.HealthCheck.Path, "/"), f.HealthCheck.Host
	}
	if isHost(q.Host) {
		check.Host = q.Host
	}
	return check
}

// result is the outcome of one connection.
type result struct {
	outcome Outcome
	symptom Symptom
	detail  string
	status  int  // of HTTP
	quiet   bool // a datagram got neither a reply nor an error
}

var largeFails = result{outcome: Unhealthy, symptom: LargeFails, detail: "small requests get an answer, and large ones none"}

// attempt makes one connection.
func (t *tries) attempt(ctx context.Context, target model.Target, padding int) result {
	if target.Check.Type == model.CheckTCP || target.Check.Reply != "" {
		return resultOf(ctx, t.check(ctx, target))
	}
	return t.exchange(ctx, target, padding)
}

func (t *tries) exchange(ctx context.Context, target model.Target, padding int) result {
	reply, err := t.request(ctx, target, padding)
	found := resultOf(ctx, err)
	found.status = reply.Status
	switch isUDP := target.Check.Type == model.CheckUDP; {
	case err != nil:
	case isUDP && !reply.Any:
		return result{quiet: true, detail: quietDetail}
	case isUDP:
		found.detail = repliesDetail
	case reply.Status >= http.StatusInternalServerError:
		found.outcome, found.symptom = Unhealthy, ServerError
		fallthrough
	case reply.Status != 0:
		found.detail = fmt.Sprintf("%s %s with status %d", answersRequest, target.Check.Path, reply.Status)
	case reply.Any:
		found.detail = acceptsConnections + ", and replies, but not by " + string(target.Check.Type)
	}
	return found
}

// excusing takes a closed connection for sound if the request had no name for TLS. Many gateways close these.
func (r result) excusing(check model.Check) result {
	if r.symptom == Closed && check.Type == model.CheckHTTPS && check.Host == "" {
		return result{outcome: Answered, detail: acceptsConnections + ", and closes them without a name for TLS"}
	}
	return r
}

func resultOf(ctx context.Context, err error) result {
	_, byKernel := errors.AsType[syscall.Errno](err)
	switch {
	case err == nil:
		return result{outcome: Answered}
	case ctx.Err() != nil:
		return result{detail: "no time was left"}
	case errors.Is(err, healthcheck.ErrNotMade):
		return result{detail: err.Error()}
	case errors.Is(err, healthcheck.ErrClosed):
		return result{outcome: Unhealthy, symptom: Closed, detail: err.Error()}
	case errors.Is(err, healthcheck.ErrStalled):
		return result{outcome: Unhealthy, symptom: Stalled, detail: err.Error()}
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, refusedOnWindows):
		return result{outcome: Refused, detail: err.Error()}
	case byKernel || errors.Is(err, healthcheck.ErrNoAnswer):
		return result{outcome: Unreached, detail: err.Error()}
	}
	return result{outcome: Unhealthy, detail: err.Error()}
}
