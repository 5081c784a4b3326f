package healthcheck

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// prober runs checks. Several goroutines may use a prober.
type prober struct{ caCache caCache }

// probe runs one check, which ends at the deadline of the context. The error text appears in
// events.
func (p *prober) probe(ctx context.Context, target model.Target) error {
	check := target.Check
	switch check.Type {
	case model.CheckHTTP, model.CheckHTTPS:
		// Drop the query from the error text, because the query may contain a secret token.
		path, _, _ := strings.Cut(check.Path, "?")
		return describeFailure(ctx, target, fmt.Sprintf("%s GET %s", check.Type, path),
			p.checkHTTP(ctx, target))
	case model.CheckUDP:
		return describeFailure(ctx, target, "UDP", checkUDP(ctx, target))
	case model.CheckGRPC:
		return describeFailure(ctx, target, "gRPC health", checkGRPC(ctx, target))
	case model.CheckTCP:
		return describeFailure(ctx, target, "TCP connect", checkTCP(ctx, target))
	}
	// The switch has no default case, so that the linter reports any health check type that it does not handle.
	return fmt.Errorf("%w: health check type %q is unknown", ErrNotMade, target.Check.Type)
}

// Once runs one check now. The error wraps the kernel's error, ErrNoAnswer or ErrNotMade, unless the backend
// gave a wrong answer.
func Once(ctx context.Context, target model.Target) error {
	ctx, cancel := context.WithTimeout(ctx, target.Check.Timeout)
	defer cancel()
	return new(prober).probe(ctx, target)
}

// checkTCP succeeds if the backend accepts a connection.
func checkTCP(ctx context.Context, target model.Target) error {
	conn, err := dial(ctx, target)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if !target.Check.AwaitClose {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	// The error is ignored. CloseWrite fails if the backend has reset the connection, and a reset shows as well as a
	// normal close that the backend does not hang.
	_ = conn.CloseWrite()
	if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		return ErrHangs
	}
	return nil
}

// dial opens a connection that closes with a reset. HAProxy does the same with its checks.
// Otherwise each check would occupy a port in TIME_WAIT for one minute and a conntrack entry for
// two minutes, and a few hundred checks per second would exhaust both.
func dial(ctx context.Context, target model.Target) (*net.TCPConn, error) {
	conn, err := dialerFor(target).DialTCP(ctx, "tcp", netip.AddrPortFrom(target.Source, 0), target.Addr)
	if err != nil {
		return nil, err
	}
	_ = conn.SetLinger(0) // if this fails, the check still works
	if err := writeProxyHeader(conn, target.Check.ProxyProtocol); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// responseError is the error for an invalid response from a backend.
type responseError string

func (f responseError) Error() string { return string(f) }

// ErrNotMade marks the error of a check that this node could not run. Such a check proves nothing
// about the backend.
var ErrNotMade = errors.New("this node could not run the check")

// ErrNoAnswer marks the error of a check that reached its timeout.
var ErrNoAnswer = errors.New("no answer")

// ErrHangs is the error of a check with model.Check.AwaitClose if the backend accepts the connection, but neither sends
// data nor closes it before the timeout.
var ErrHangs = errors.New("the backend accepted the connection, but neither responded nor closed it")

// localErrnos are the errors of a node without free file descriptors, memory or local ports
// (connect(2), socket(2)).
var localErrnos = []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM,
	syscall.EADDRNOTAVAIL}

// describeFailure returns a short error text for a failed check. Equal failures get equal texts, without
// local port numbers. The text contains nothing that the backend sent, because tenants can read
// events.
func describeFailure(ctx context.Context, target model.Target, operation string, err error) error {
	if err == nil {
		return nil
	}

	var errno syscall.Errno
	var timeout net.Error
	var answer responseError
	switch {
	case errors.Is(err, ErrHangs):
		return fmt.Errorf("%s: %w", operation, err)
	case errors.As(err, &errno) && slices.Contains(localErrnos, errno):
		return fmt.Errorf("%s: %w: %w", operation, ErrNotMade, errno)
	case errors.Is(ctx.Err(), context.DeadlineExceeded),
		errors.As(err, &timeout) && timeout.Timeout():
		return fmt.Errorf("%s: %w within %v", operation, ErrNoAnswer, target.Check.Timeout)
	case errors.As(err, &errno):
		return fmt.Errorf("%s: %w", operation, errno)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%s: the backend closed the connection", operation)
	case errors.As(err, &answer):
		return fmt.Errorf("%s: %w", operation, answer)
	}
	return fmt.Errorf("%s: %s", operation,
		cmp.Or(describeTLSFailure(err), "the response is invalid or too long"))
}

// describeTLSFailure returns the reason why TLS failed, without the names in the backend's certificate. It
// returns an empty string if the error is not a TLS error.
func describeTLSFailure(err error) string {
	const unverified = "tls: failed to verify certificate: x509: "
	var record tls.RecordHeaderError
	var alert tls.AlertError
	var verification *tls.CertificateVerificationError
	var host x509.HostnameError
	var authority x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError

	switch {
	case errors.As(err, &record):
		return "tls: " + record.Msg
	case errors.As(err, &alert):
		return alert.Error()
	case errors.As(err, &host):
		return unverified + "certificate is not valid for " + host.Host
	case errors.As(err, &authority):
		return unverified + "certificate signed by unknown authority"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return unverified + "certificate has expired or is not yet valid"
	case errors.As(err, &verification):
		return unverified + "certificate cannot be used for a server"
	}
	return ""
}
