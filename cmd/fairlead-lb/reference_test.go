package main

import (
	"testing"

	"github.com/fairlead/fairlead/cmd/internal/reference"
)

// The top of the page names the flags that an earlier section describes.
func TestReferenceHasAllFlags(t *testing.T) {
	reference.CheckProgram(t, command(), "v", "vmodule", "pprof-address", "drain-timeout", "max-connections",
		"no-tickle", "tcp-idle-timeout", "traffic-metrics")
}
