//go:build !linux

package kube

import "syscall"

// limitRetransmissions does nothing. Only the kubectl plugin runs on other systems.
func limitRetransmissions(string, string, syscall.RawConn) error { return nil }
