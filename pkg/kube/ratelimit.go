package kube

import "k8s.io/client-go/util/flowcontrol"

// newRateLimiter returns one limiter for all clients of a process. With separate limiters, each
// client could use the full rate.
func newRateLimiter(qps float32, burst int) flowcontrol.RateLimiter {
	if qps <= 0 {
		return nil
	}
	return flowcontrol.NewTokenBucketRateLimiter(qps, max(burst, 1))
}
