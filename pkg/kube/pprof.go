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
		"host:port on which to serve Go profiles at /debug/pprof/, without authentication. The host defaults to 127.0.0.1. Disabled "+
			"if empty")
}

// listenPprof listens for pprof requests. An address without a host means 127.0.0.1, because speakers use the host
// network and would otherwise expose their profiles to the LAN.
func listenPprof(address string) (endpoint, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return endpoint{}, fmt.Errorf("invalid --pprof-address %q: must be host:port, for example 127.0.0.1:6060", address)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port))
	if err != nil {
		return endpoint{}, fmt.Errorf("cannot listen for profiles on %q: %w. Use --pprof-address to choose a different "+
			"address", address, err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return endpoint{Bounded(listener), NewServer(mux)}, nil
}
