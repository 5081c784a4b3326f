package keepalived

import (
	"cmp"
	"math"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// checker is a kind of keepalived health check, such as HTTP_GET, that has an equivalent in lb.yaml.
type checker struct {
	keyword string
	kind    v1alpha1.HealthCheckType
	// retrySeconds is keepalived's default of delay_before_retry.
	retrySeconds int
}

// checkers lists the most thorough checks first. If a real_server has several checks, the first in this order is used.
var checkers = []checker{
	{"SSL_GET", v1alpha1.CheckHTTPS, 3}, {"HTTP_GET", v1alpha1.CheckHTTP, 3},
	{"TCP_CHECK", v1alpha1.CheckTCP, 1}, {"UDP_CHECK", v1alpha1.CheckUDP, 1},
}

// readHealthCheck returns the health check of a real_server, or nil if it has none. The last element of blocks is the
// real_server, and the earlier elements are the blocks that enclose it.
func (f *config) readHealthCheck(blocks scope, server netip.Addr, port int) (check *healthCheck) {
	for _, kind := range checkers {
		for _, s := range blocks[len(blocks)-1].takeAll(kind.keyword) {
			f.output.spend(s.keyword)
			if check != nil {
				f.reject(s, "only one health check per backend is supported. Remove the extra checks")
				continue
			}
			check = f.readChecker(slices.Concat(blocks, scope{s}), kind)
			check.Port = cmp.Or(f.number(s.take("connect_port"), portBounds), port)
			target := s.take("connect_ip")
			if endpoint, _ := parseEndpoint(target.takeValue(0), ""); target != nil && endpoint.Addr() != server {
				f.reject(target, "fairlead-lb always sends health checks to the backend's own address. "+
					"Make the backend answer them on that address")
			}
		}
	}
	return check
}

// readChecker converts a health check block, such as HTTP_GET, which is the last element of blocks. It sets whenAllFail
// to Closed (refuse all clients), because keepalived removes failed servers even if no server is left.
func (f *config) readChecker(blocks scope, kind checker) *healthCheck {
	check := &healthCheck{
		Type:            string(kind.kind),
		IntervalSeconds: f.number(blocks.take("delay_loop"), bounds{1, 3600, 60}),
		TimeoutSeconds:  f.number(blocks.take("connect_timeout"), bounds{1, 60, 5}),
		RetrySeconds:    f.number(blocks.take("delay_before_retry"), bounds{1, 3600, kind.retrySeconds}),
		Rise:            1,
		Fall:            1 + f.number(blocks.take("retry"), bounds{0, 99, 1}),
		WhenAllFail:     string(v1alpha1.FailClosed),
	}

	if blocks.take("inhibit_on_failure").takeSwitch() {
		// With inhibit_on_failure, keepalived never removes a failed server. lb.yaml cannot express "never", so use the
		// longest delay that it allows, which is one day.
		check.RemoveAfterSeconds = 86400
	}
	if kind.kind == v1alpha1.CheckHTTP || kind.kind == v1alpha1.CheckHTTPS {
		f.readURL(blocks, check)
	}
	return check
}

func (f *config) readURL(blocks scope, check *healthCheck) {
	s := blocks[len(blocks)-1]
	urls := s.takeAll("url")
	f.output.values += len(urls)
	if len(urls) == 0 {
		f.problems.add(s, "the HTTP check has no \"url\" block. Add one, such as \"url { path / }\"")
		return
	}

	for _, url := range urls[1:] {
		f.reject(url, "only one \"url\" block per health check is supported. Remove the others")
	}
	url := urls[0]
	check.Path = url.take("path").takeValue(0)
	if check.Path == "" {
		f.problems.add(url, "the url block has no path. Add one, such as \"path /\"")
	}

	check.Host = slices.Concat(blocks, scope{url}).take("virtualhost").takeValue(0)
	for _, codes := range url.takeAll("status_code") {
		check.ExpectedCodes = append(check.ExpectedCodes, codes.takeValues()...)
	}
	if check.ExpectedCodes == nil {
		check.ExpectedCodes = []string{"200-299"}
	}

	f.output.spend(check.Path, check.Host)
	f.output.spend(check.ExpectedCodes...)
}

// readQuorum converts quorum and sorry_server, which apply when too few servers are healthy. keepalived's quorum is a
// sum of weights, while lb.yaml's is a number of backends.
func (f *config) readQuorum(virtual *statement, out *frontend, weights []int) {
	s := virtual.take("quorum")
	quorum := f.number(s, bounds{1, math.MaxInt32, 1})
	lightest := max(slices.Min(weights), 1)
	switch {
	case quorum <= lightest:
	case !virtual.has("sorry_server"):
		f.notes.add(s, "the quorum is not converted, because there is no sorry_server. Without one, "+
			"keepalived also keeps using the remaining servers when the quorum is lost")
	case lightest == slices.Max(weights):
		out.HealthCheck.Quorum = (quorum + lightest - 1) / lightest
	default:
		f.problems.add(s, "the quorum cannot be converted, because the servers have different weights. "+
			"keepalived's quorum is a sum of weights, but fairlead-lb's is a number of backends. "+
			"In lb.yaml, set healthCheck.quorum to the minimum number of healthy backends")
	}

	sorry := virtual.take("sorry_server")
	if sorry == nil {
		return
	}

	server, ok := parseEndpoint(sorry.takeValue(0), sorry.takeValue(1))
	// Reject a sorry_server (the fallback server) with a loopback address only in a keepalived.conf. It must be
	// accepted in an alive.yaml, because existing files may have one.
	isLocal := server.Addr().IsLoopback() && !f.fragments
	if !ok || isLocal {
		f.reject(sorry, "the address is invalid or loopback. Use an address that all hosts can reach, such as 192.0.2.80 8080")
		return
	}

	server = netip.AddrPortFrom(server.Addr(), cmp.Or(server.Port(), uint16(out.Port)))
	out.HealthCheck.LastResort = []string{server.String()}
}
