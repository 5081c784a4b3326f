package ipvs

import (
	"fmt"
	"time"

	"github.com/moby/ipvs"
)

const (
	// IdleTimeout is the time after which IPVS forgets a silent TCP connection. kube-proxy keeps
	// connections to NodePorts for 24 hours (--conntrack-tcp-timeout-established). ResetIdleTimeout
	// recognises Fairlead's value by the additional second.
	IdleTimeout = 24*time.Hour + time.Second
	// kernelIdleTimeout is the kernel's default (net/netfilter/ipvs/ip_vs_proto_tcp.c,
	// tcp_timeouts).
	kernelIdleTimeout = 15 * time.Minute
	// chosenMarker is added to the whole minutes that a user has chosen. Later processes recognise Fairlead's value by it.
	chosenMarker = 7 * time.Second
)

// RaiseIdleTimeout raises the timeout of silent TCP connections to IdleTimeout and returns the
// current timeout. A timeout from another program stays unchanged.
func (k *Kernel) RaiseIdleTimeout() (time.Duration, error) {
	return k.replaceIdleTimeout(IdleTimeout, isReplaceable)
}

// SetIdleTimeout sets the timeout that a user has chosen, in whole minutes. It also replaces that of another program.
func (k *Kernel) SetIdleTimeout(minutes time.Duration) error {
	_, err := k.replaceIdleTimeout(minutes+chosenMarker, func(time.Duration) bool { return true })
	return err
}

// PredictIdleTimeout returns what RaiseIdleTimeout would return, and changes nothing.
func (k *Kernel) PredictIdleTimeout() (time.Duration, error) {
	found, err := k.replaceIdleTimeout(0, func(time.Duration) bool { return false })
	if isReplaceable(found) {
		found = IdleTimeout
	}
	return found, err
}

// ResetIdleTimeout restores the kernel's default, unless another program set a timeout.
func (k *Kernel) ResetIdleTimeout() error {
	_, err := k.replaceIdleTimeout(kernelIdleTimeout, isReplaceable)
	return err
}

// isReplaceable reports whether a timeout is the kernel's or Fairlead's.
func isReplaceable(timeout time.Duration) bool {
	isChosen := timeout > time.Minute && timeout%time.Minute == chosenMarker
	return isChosen || timeout == kernelIdleTimeout || timeout == IdleTimeout
}

// replaceIdleTimeout sets a timeout if it may replace the present one, and returns the timeout in force.
func (k *Kernel) replaceIdleTimeout(timeout time.Duration, mayReplace func(time.Duration) bool) (found time.Duration, err error) {
	err = k.call(func(h handle) error {
		config, err := h.GetConfig()
		if err != nil {
			return err
		}
		found = config.TimeoutTCP
		if found == timeout || !mayReplace(found) {
			return nil
		}
		found = timeout
		return h.SetConfig(&ipvs.Config{TimeoutTCP: timeout}) // 0 keeps the other timeouts
	})
	if err != nil {
		return 0, fmt.Errorf("set the timeout of silent TCP connections in IPVS: %w", err)
	}
	return found, nil
}
