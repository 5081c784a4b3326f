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
)

// RaiseIdleTimeout raises the timeout of silent TCP connections to IdleTimeout and returns the
// current timeout. A timeout from another program stays unchanged.
func (k *Kernel) RaiseIdleTimeout() (time.Duration, error) {
	return k.replaceIdleTimeout(kernelIdleTimeout, IdleTimeout)
}

// PredictIdleTimeout returns what RaiseIdleTimeout would return, and changes nothing.
func (k *Kernel) PredictIdleTimeout() (time.Duration, error) {
	found, err := k.replaceIdleTimeout(-1, 0)
	if found == kernelIdleTimeout {
		found = IdleTimeout
	}
	return found, err
}

// ResetIdleTimeout restores the kernel's default, unless another program set a timeout.
func (k *Kernel) ResetIdleTimeout() error {
	_, err := k.replaceIdleTimeout(IdleTimeout, kernelIdleTimeout)
	return err
}

// replaceIdleTimeout replaces the old timeout and returns the current timeout. If the current
// timeout is not the old timeout, nothing changes.
func (k *Kernel) replaceIdleTimeout(old, timeout time.Duration) (found time.Duration, err error) {
	err = k.call(func(h handle) error {
		config, err := h.GetConfig()
		if err != nil {
			return err
		}
		found = config.TimeoutTCP
		if found != old {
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
