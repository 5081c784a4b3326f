package ipvs

import (
	"fmt"
	"time"

	"github.com/moby/ipvs"
)

const (
	// IdleTimeout is the time after which IPVS forgets an idle TCP connection. It matches the 24 hours for which
	// kube-proxy keeps connections to NodePorts (--conntrack-tcp-timeout-established). The extra second lets
	// ResetIdleTimeout recognise the value as Fairlead's.
	IdleTimeout = 24*time.Hour + time.Second
	// kernelIdleTimeout is the kernel's default (net/netfilter/ipvs/ip_vs_proto_tcp.c,
	// tcp_timeouts).
	kernelIdleTimeout = 15 * time.Minute
	// chosenMarker is added to a timeout that the user has configured in whole minutes. By these extra seconds, a later
	// process can tell that Fairlead set the value, and not another program.
	chosenMarker = 7 * time.Second
)

// RaiseIdleTimeout raises the timeout of idle TCP connections to IdleTimeout, and returns the timeout that is then in
// effect. It does not change a timeout that another program has set.
func (k *Kernel) RaiseIdleTimeout() (time.Duration, error) {
	return k.replaceIdleTimeout(IdleTimeout, isDefaultOrOwnTimeout)
}

// SetIdleTimeout sets a timeout that the user has configured, which must be whole minutes. Unlike RaiseIdleTimeout, it
// also overwrites a timeout that another program has set.
func (k *Kernel) SetIdleTimeout(minutes time.Duration) error {
	_, err := k.replaceIdleTimeout(minutes+chosenMarker, func(time.Duration) bool { return true })
	return err
}

// PredictIdleTimeout returns what RaiseIdleTimeout would return, and changes nothing.
func (k *Kernel) PredictIdleTimeout() (time.Duration, error) {
	found, err := k.replaceIdleTimeout(0, func(time.Duration) bool { return false })
	if isDefaultOrOwnTimeout(found) {
		found = IdleTimeout
	}
	return found, err
}

// ResetIdleTimeout restores the kernel's default, unless another program set a timeout.
func (k *Kernel) ResetIdleTimeout() error {
	_, err := k.replaceIdleTimeout(kernelIdleTimeout, isDefaultOrOwnTimeout)
	return err
}

// isDefaultOrOwnTimeout reports whether a timeout is the kernel's default or was set by Fairlead, rather than by another
// program.
func isDefaultOrOwnTimeout(timeout time.Duration) bool {
	isChosen := timeout > time.Minute && timeout%time.Minute == chosenMarker
	return isChosen || timeout == kernelIdleTimeout || timeout == IdleTimeout
}

// replaceIdleTimeout sets the TCP idle timeout if mayReplace returns true for the current one. It returns the timeout
// that is then in effect.
func (k *Kernel) replaceIdleTimeout(timeout time.Duration, mayReplace func(time.Duration) bool) (found time.Duration, err error) {
	err = k.withHandle(func(h handle) error {
		config, err := h.GetConfig()
		if err != nil {
			return err
		}
		found = config.TimeoutTCP
		if found == timeout || !mayReplace(found) {
			return nil
		}
		found = timeout
		return h.SetConfig(&ipvs.Config{TimeoutTCP: timeout}) // the kernel leaves the timeouts that are 0 unchanged
	})
	if err != nil {
		return 0, fmt.Errorf("set the timeout of silent TCP connections in IPVS: %w", err)
	}
	return found, nil
}
