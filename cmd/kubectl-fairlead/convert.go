package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/convert"
	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

const convertLong = `Reads resources of other load balancers and writes Fairlead resources for
kubectl apply.

The command reads the given files, or standard input if there are none or for "-".
Files contain YAML documents or JSON values, each an object or a list, as written by
kubectl get -o yaml, and have 16 MiB at most. The command changes nothing.
It converts

  MetalLB                  IPAddressPool, L2Advertisement, BGPAdvertisement, BGPPeer, Community,
                           AddressPool, the ConfigMap before v0.13
  kube-vip                 the ConfigMap kubevip of the cloud provider, the DaemonSet or Pod
  Cilium                   CiliumLoadBalancerIPPool, CiliumL2AnnouncementPolicy, CiliumBGP…
  PureLB                   ServiceGroup, LBNodeAgent
  inwinSTACK ipam          Pool, IP
  kube-keepalived-vip      the ConfigMap of addresses and Services

Pools become VIPPools, routers become BGPPeers, reserved addresses become VIPs, and
addresses with Services become the ConfigMap fairlead-system/fairlead-vips. Convert all
resources of a load balancer together, because an L2Advertisement contains settings of
pools.

If the kubeconfig names a cluster, the command warns of what would keep the pools from
working there. For each present Service it says whether the Service keeps its address and
its answers, and what to set. Beside kube-proxy in ipvs mode the
pools get forwarding ServiceProxy. With --kubeconfig=/dev/null it reads no cluster.

Every field that is not converted, and every setting that needs your attention, is
listed on standard error with object, field, value and remedy. Passwords are not shown.
The exit status is 1, and nothing is written, if an input is invalid or contains nothing
to convert.`

const convertExample = `  # Show the result and the settings that need your attention
  kubectl get ipaddresspools.metallb.io,l2advertisements.metallb.io -A -o yaml | kubectl fairlead convert

  # Apply the result
  kubectl get ipaddresspools.metallb.io,l2advertisements.metallb.io -A -o yaml |
    kubectl fairlead convert | kubectl apply -f -

  # Convert files
  kubectl fairlead convert pools.yaml advertisements.yaml > fairlead.yaml`

func convertCommand(conn *connection) *cobra.Command {
	return &cobra.Command{
		Use: "convert [FILE|-]...",
		Short: "Converts resources of MetalLB, kube-vip, Cilium, PureLB, inwinSTACK or " +
			"kube-keepalived-vip",
		Long:    convertLong,
		Example: convertExample,
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := runConvert(cmd, conn, files); err != nil {
				return &exitError{statusUnhealthy, err}
			}
			return nil
		},

		DisableFlagsInUseLine: true,
	}
}

func runConvert(cmd *cobra.Command, conn *connection, files []string) error {
	if len(files) == 0 {
		files = []string{"-"}
	}
	var inputs []convert.Input
	size := 0
	for _, file := range files {
		if size > convert.Limit.MiB<<20 {
			break // Convert refuses what was read
		}
		input, err := readInput(cmd.InOrStdin(), file)
		if err != nil {
			return err
		}
		inputs = append(inputs, input)
		size += len(input.YAML)
	}
	result, err := convert.Convert(inputs...)
	if err != nil {
		return err
	}
	for _, note := range result.Notes {
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	}
	if result.Empty() {
		names := model.Map(inputs, func(input convert.Input) string { return input.Name })
		return fmt.Errorf("nothing to convert in %s: kubectl fairlead convert --help lists the "+
			"supported resources", strings.Join(names, ", "))
	}
	if err := fitToCluster(cmd, conn, result.Pools); err != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "The pools are not checked against the cluster:", printable.Line(err.Error()))
	}
	text, err := result.YAML()
	if err != nil {
		return err
	}
	if _, err := cmd.OutOrStdout().Write(text); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	return nil
}

// fitToCluster adapts the pools to the mode of kube-proxy, and prints what status would say about them.
func fitToCluster(cmd *cobra.Command, conn *connection, converted []v1alpha1.VIPPool) error {
	reader, err := conn.connect()
	if err != nil {
		return err
	}
	cluster, err := reader.Nodes(cmd.Context())
	if err != nil {
		return err
	}
	var pools []*v1alpha1.VIPPool
	for i := range converted {
		pool := &converted[i]
		// Such a pool comes from a load balancer that left all balancing to kube-proxy.
		if pool.Spec.InternalTraffic == v1alpha1.InternalServiceProxy && cluster.SharesIPVS() {
			pool.Spec.Forwarding = v1alpha1.ForwardServiceProxy
			fmt.Fprintf(cmd.ErrOrStderr(), "VIPPool/%s: spec.forwarding is ServiceProxy, because kube-proxy runs in ipvs mode\n", pool.Name)
		}
		if pool.Spec.InternalTraffic == v1alpha1.InternalServiceProxy && cluster.CiliumReplacesKubeProxy() {
			fmt.Fprintf(cmd.ErrOrStderr(), "VIPPool/%s: with spec.internalTraffic ServiceProxy, Cilium goes on balancing outside "+
				"clients, too: remove the field if you want Fairlead's health checks and schedulers\n", pool.Name)
		}
		pools = append(pools, pool)
	}
	var found explain.Part
	cluster.Preflight(&found, pools)
	for _, note := range slices.Concat(found.Problems, found.Notes) {
		fmt.Fprintln(cmd.ErrOrStderr(), "Warning:", printable.Line(note.String()))
	}
	printForecast(cmd, reader, pools)
	if len(cluster.Speakers()) == 0 {
		return fmt.Errorf("no speaker runs in namespace %s, so the nodes' networks and kube-proxy's mode are unknown: "+
			"install Fairlead without a pool, and convert again", conn.systemNamespace)
	}
	return nil
}

// printForecast says what becomes of each present Service.
func printForecast(cmd *cobra.Command, reader *collect.Reader, pools []*v1alpha1.VIPPool) {
	if len(pools) == 0 {
		return
	}
	lines, err := reader.ForecastMigration(cmd.Context(), pools)
	if err != nil {
		lines = []string{"The present Services are not checked: " + err.Error()}
	}
	for _, line := range lines {
		fmt.Fprintln(cmd.ErrOrStderr(), printable.Line(line))
	}
}

func readInput(in io.Reader, file string) (convert.Input, error) {
	name := "standard input"
	if file != "-" {
		opened, err := os.Open(file)
		if err != nil {
			return convert.Input{}, err // the error names the file
		}
		defer func() { _ = opened.Close() }() // nothing was written
		name, in = file, opened
	}
	text, err := convert.Limit.Load(in)
	if err != nil {
		return convert.Input{}, fmt.Errorf("read %s: %w", name, err)
	}
	if len(text) == 0 && file == "-" {
		return convert.Input{},
			errors.New("standard input is empty: pipe kubectl get -o yaml into it, or name files")
	}
	return convert.Input{Name: name, YAML: text}, nil
}
