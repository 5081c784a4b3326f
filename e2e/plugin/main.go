// Command plugin is the network plugin of one node of the lab. Like K3s, it calls flannel and the
// policy controller of kube-router as libraries. The variable NODE_NAME names the node.
//
// The policy controller is old and has known flaws, so the program is for the lab only.
package main

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"strings"

	"golang.org/x/sync/errgroup"
)

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "plugin:", err)
		os.Exit(1)
	}
}

// run returns only after an error. A signal ends the process, and its work stays in the kernel.
func run(ctx context.Context) error {
	kubeconfig := flag.String("kubeconfig", "", "access to the API server")
	network := flag.String("net-conf", "", "path of flannel's net-conf.json")
	policies := flag.Bool("policies", false, "enforce NetworkPolicies")
	services := flag.String("service-cidrs", "", "ranges of cluster IPs, with commas")
	ready := flag.String("ready", "127.0.0.1:8471", "address that answers HTTP when pods may start")
	flag.Parse()

	group, ctx := errgroup.WithContext(ctx)
	if err := startFlannel(ctx, group, *kubeconfig, *network); err != nil {
		return fmt.Errorf("flannel: %w", err)
	}
	if *policies {
		if err := startPolicies(ctx, group, *kubeconfig, strings.Split(*services, ",")); err != nil {
			return fmt.Errorf("network policies: %w", err)
		}
	}
	server := &http.Server{Addr: *ready, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	group.Go(server.ListenAndServe)
	return group.Wait()
}
