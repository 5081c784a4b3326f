package main

import (
	"bytes"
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

const convertLong = `Convert the resources of another load balancer to Fairlead resources, and print
them for kubectl apply. The command does not change the cluster.

It reads the given files, or standard input if there are no files or the file is
"-". The input is YAML or JSON, with objects or lists as printed by
kubectl get -o yaml. All files together can have up to 16 MiB.

Supported resources:
  MetalLB              IPAddressPool, L2Advertisement, BGPAdvertisement,
                       BGPPeer, Community, BFDProfile, AddressPool, and the
                       ConfigMap used before v0.13
  kube-vip             the cloud provider's ConfigMap kubevip, and the
                       DaemonSet or Pod
  Cilium               CiliumLoadBalancerIPPool, CiliumL2AnnouncementPolicy,
                       and the BGP resources
  PureLB               ServiceGroup, LBNodeAgent
  inwinSTACK ipam      Pool, IP
  kube-keepalived-vip  the ConfigMap that maps addresses to Services

Pools become VIPPools, routers become BGPPeers, reserved addresses become VIPs,
and address-to-Service mappings become the ConfigMap
fairlead-system/fairlead-vips. Convert all resources of a load balancer in one
run, because resources such as L2Advertisement contain settings for the pools.

If your kubeconfig points to a cluster, the command warns about anything that
would stop the pools from working there. For each existing Service, it reports
whether the Service will keep its address and stay reachable, and what you need
to set. If kube-proxy runs in ipvs mode, the pools from MetalLB, kube-vip,
Cilium and PureLB get spec.forwarding: ServiceProxy. Use --kubeconfig=/dev/null
to skip the cluster checks.

Fields that are not converted and settings that need your attention are listed
on standard error, with the object, field, value and fix. Passwords are not
shown. If an input is invalid, or if there is nothing to convert, no resources
are printed and the exit status is 1.`

const convertExample = `  # Show the result and the settings that need your attention
  kubectl get ipaddresspools.metallb.io,l2advertisements.metallb.io -A -o yaml |
    kubectl fairlead convert

  # Apply the result
  kubectl get ipaddresspools.metallb.io,l2advertisements.metallb.io -A -o yaml |
    kubectl fairlead convert | kubectl apply -f -

  # Convert files
  kubectl fairlead convert pools.yaml advertisements.yaml > fairlead.yaml`

func convertCommand(conn *connection) *cobra.Command {
	return &cobra.Command{
		Use:     "convert [FILE|-]...",
		Short:   "Convert the resources of MetalLB or another load balancer",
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
			break // the input is already over the size limit, which Convert reports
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
		if result.LacksPools {
			// No pool was found. Call fitToCluster anyway, because it prints the addresses of the existing Services
			// that need a pool. Ignore its error, because the error that is returned below matters more.
			_ = fitToCluster(cmd, conn, &result)
		}
		names := model.Map(inputs, func(input convert.Input) string { return input.Name })
		return fmt.Errorf("found nothing to convert in %s. For the supported resources, run: kubectl fairlead convert "+
			"--help", strings.Join(names, ", "))
	}

	if err := fitToCluster(cmd, conn, &result); err != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "The pools were not checked against the cluster:", printable.Line(err.Error()))
	}

	text, err := result.YAML()
	if err != nil {
		return err
	}
	// A comment, because the notes are for settings that need the user's attention.
	const internalTraffic = "\n  internalTraffic: ServiceProxy\n"
	text = bytes.ReplaceAll(text, []byte(internalTraffic),
		[]byte("\n  # kube-proxy keeps handling connections from pods and nodes to the VIPs. Remove the next line if Fairlead should handle them."+internalTraffic))
	if _, err := cmd.OutOrStdout().Write(text); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	return nil
}

// fitToCluster adapts the converted pools to kube-proxy's mode and the existing Services, and prints the warnings that
// "kubectl fairlead status" would show for them.
func fitToCluster(cmd *cobra.Command, conn *connection, result *convert.Result) error {
	if conn.isDisabled() {
		return nil
	}
	reader, err := conn.connect()
	if err != nil {
		return err
	}
	cluster, err := reader.Nodes(cmd.Context())
	if err != nil {
		return err
	}

	used, _ := reader.ServiceAddresses(cmd.Context()) // printForecast reports if the Services cannot be read
	notes := result.KeepAvoidedAddresses(used)
	for _, note := range append(notes, result.KeepServiceInterfaces(used, cluster.ChooseInterfaces)...) {
		fmt.Fprintln(cmd.ErrOrStderr(), printable.Line(note))
	}

	var pools []*v1alpha1.VIPPool
	for i := range result.Pools {
		pool := &result.Pools[i]
		if slices.Contains(result.ProxyPools, pool.Name) && cluster.SharesIPVS() {
			pool.Spec.Forwarding = v1alpha1.ForwardServiceProxy
			fmt.Fprintf(cmd.ErrOrStderr(), "VIPPool/%s: spec.forwarding was set to ServiceProxy, because kube-proxy runs in ipvs "+
				"mode\n", pool.Name)
		}
		if pool.Spec.InternalTraffic == v1alpha1.InternalServiceProxy && cluster.CiliumReplacesKubeProxy() {
			fmt.Fprintf(cmd.ErrOrStderr(), "VIPPool/%s: because spec.internalTraffic is ServiceProxy, "+
				"Cilium will keep load balancing external traffic as well as internal traffic. "+
				"Remove that field if you want to use Fairlead's health checks and schedulers\n", pool.Name)
		}
		pools = append(pools, pool)
	}

	var found explain.Part
	cluster.Preflight(&found, pools)
	for _, note := range slices.Concat(found.Problems, found.Notes) {
		fmt.Fprintln(cmd.ErrOrStderr(), "Warning:", printable.Line(note.String()))
	}
	if len(pools) > 0 || result.LacksPools {
		printForecast(cmd, reader, pools)
	}
	if err := warnOfAPIServerAddress(cmd, conn, cluster, *result); err != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "It is unknown whether your kubeconfig depends on the old load balancer:", printable.Line(err.Error()))
	}

	if len(cluster.Speakers()) == 0 {
		return fmt.Errorf("no speaker is running in namespace %s, so the node subnets and kube-proxy's mode are unknown. Install "+
			"Fairlead without a pool, then run convert again", conn.systemNamespace)
	}
	return nil
}

// printForecast prints what will happen to each existing Service once the pools are applied.
func printForecast(cmd *cobra.Command, reader *collect.Reader, pools []*v1alpha1.VIPPool) {
	lines, err := reader.ForecastMigration(cmd.Context(), pools)
	if err != nil {
		lines = []string{"The existing Services were not checked: " + err.Error()}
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
		defer func() { _ = opened.Close() }() // the file is only read, so an error from Close loses no data
		name, in = file, opened
	}

	text, err := convert.Limit.Load(in)
	if err != nil {
		return convert.Input{}, fmt.Errorf("read %s: %w", name, err)
	}
	if len(text) == 0 && file == "-" {
		return convert.Input{},
			errors.New("standard input is empty. Pipe the output of kubectl get -o yaml into this command, or specify files")
	}
	return convert.Input{Name: name, YAML: text}, nil
}
