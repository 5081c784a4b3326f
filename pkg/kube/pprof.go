package kube

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/spf13/pflag"
)

// AddPprofFlag adds the flag for OpsConfig.PprofAddress.
func AddPprofFlag(flags *pflag.FlagSet, address *string) {
	flags.StringVar(address, "pprof-address", "",
		"host:port of Go's profiles at /debug/pprof/, which need no authentication; without a host 127.0.0.1; off if empty")
}

// listenPprof binds the address of the profiles. Speakers have the node's network, so an address without a host must not
// open the profiles to the LAN.
func listenPprof(address string) (endpoint, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return endpoint{}, fmt.Errorf("--pprof-address is %q: set it to host:port, for example 127.0.0.1:6060", address)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port))
	if err != nil {
		return endpoint{}, fmt.Errorf("listen for profiles on %q: %w; choose another with --pprof-address", address, err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return endpoint{Bounded(listener), NewServer(mux)}, nil
}
