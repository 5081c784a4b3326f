package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/driver"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// runFlags are the flags of run and shell.
type runFlags struct {
	nodes, controlPlanes     int
	families, proxy, product string
	proxyArgs, firewalls     []string
	apiArgs, managerArgs     []string
	servers                  []string
	manifests, kernel, kube  string
	memory, release, plugin  string
	cilium, ciliumSetup      string
	calico, calicoSetup      string
	without                  string
	dataNetwork              bool
	keepLogs, quiet          bool
}

func (f *runFlags) add(command *cobra.Command) {
	flags := command.Flags()
	flags.IntVar(&f.nodes, "nodes", 3, "number of nodes")
	flags.IntVar(&f.controlPlanes, "control-planes", 0,
		"number of nodes with an API server and an etcd member: 1 or 3 (default a control plane outside the nodes)")
	flags.BoolVar(&f.dataNetwork, "data-network", false,
		"give the nodes and the client eth1 in 10.99.0.0/16 and fd99::/64, with the routes to pods; not with --plugin")
	flags.StringVar(&f.families, "families", "dual", "address families: ipv4, ipv6 or dual")
	flags.StringVar(&f.proxy, "kube-proxy", "nftables",
		"mode of kube-proxy: nftables, iptables, ipvs or none; "+
			"a list with commas is for the first nodes, and its last mode for all others")
	flags.StringArrayVar(&f.proxyArgs, "kube-proxy-arg", nil,
		"additional flag for kube-proxy, such as --ipvs-strict-arp (repeatable)")
	flags.StringArrayVar(&f.apiArgs, "kube-apiserver-arg", nil, "additional flag for kube-apiserver (repeatable)")
	flags.StringArrayVar(&f.managerArgs, "kube-controller-manager-arg", nil, "additional flag for kube-controller-manager (repeatable)")
	flags.StringVar(&f.plugin, "plugin", driver.None,
		"network plugin: flannel, k3s (flannel with network policies), cilium, calico or none (plain routes)")
	flags.StringVar(&f.cilium, "cilium", os.Getenv("CILIUM"), "directory with the programs for --plugin cilium; the default is $CILIUM")
	flags.StringVar(&f.ciliumSetup, "cilium-setup", "defaults", "name of the ConfigMap in the directory config of --cilium")
	flags.StringVar(&f.calico, "calico", os.Getenv("CALICO"), "directory with the programs for --plugin calico; the default is $CALICO")
	flags.StringVar(&f.calicoSetup, "calico-setup", "ipip", "data plane of --plugin calico: ipip, crosssubnet, vxlan or ebpf")
	flags.StringSliceVar(&f.firewalls, "firewall", []string{driver.None},
		"firewall of the nodes: ufw, firewalld or none; "+
			"a list with commas is for the first nodes, and its last entry for all others")
	flags.StringVar(&f.product, "product", driver.ProductFairlead,
		"product to install: fairlead or none")
	flags.StringVar(&f.manifests, "manifests", "",
		"kustomization to install (default manifests of this module)")
	flags.StringVar(&f.release, "release", "",
		"directory from e2e/release.sh to install instead, until lab fault upgrade")
	flags.StringVar(&f.without, "without", "", "boot a guest whose kernel lacks a module: ip_vs or ip_vs_mh, or any module of a kernel of Debian")
	flags.BoolVar(&f.keepLogs, "keep-logs", false, "keep the logs of a successful run, too")
	flags.StringVar(&f.kube, "kubernetes", "",
		"directory of Kubernetes' programs (default that of e2e/kubernetes/get.sh)")
	flags.StringSliceVar(&f.servers, "servers", []string{driver.AllServers}, serversUsage)
	addKernelFlags(command, &f.kernel, &f.memory, &f.quiet)
}

const serversUsage = "Debian packages to unpack for the hosts, such as frr; all for those of the tests, or none"

func addKernelFlags(command *cobra.Command, kernel, memory *string, quiet *bool) {
	flags := command.Flags()
	flags.StringVar(kernel, "kernel", "",
		"User-Mode Linux binary to boot, debian:SUITE for a kernel of Debian in qemu, or host for the running kernel "+
			"(default the running one if it has ip_vs, else that of e2e/kernel/get.sh)")
	flags.StringVar(memory, "memory", "4096M", "the guest's memory")
	flags.BoolVar(quiet, "quiet", false, "print only errors")
}

func runCommand() *cobra.Command {
	var flags runFlags
	command := &cobra.Command{
		Use:   "run [flags] -- COMMAND [ARG...]",
		Short: "Set up a cluster, run COMMAND beside it, and remove the cluster",
		Long: "Sets up a cluster, runs COMMAND beside the control plane, removes everything, " +
			"and exits with the status of COMMAND.",
		RunE: func(_ *cobra.Command, command []string) error {
			return flags.run(command, os.Environ())
		},
	}
	flags.add(command)
	commandArgs(command, 0)
	return command
}

const greeting = `
This shell is beside a running cluster; exit removes it.
  kubectl get nodes,services,pods          lab hosts
  lab exec HOST COMMAND...                 lab pod add|ready|delete|list
  lab fault KIND [NODE]                    lab logs [PROCESS] [-f]
  lab exec client lab probe http://VIP/    hosts: n1 to n%d, client, router, far, control-plane
`

func shellCommand() *cobra.Command {
	var flags runFlags
	command := &cobra.Command{
		Use: "shell [flags]", Short: "Set up a cluster and open a shell beside it",
		Args: args(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			shell := os.Getenv("SHELL")
			if shell == "" {
				shell = "/bin/bash"
			}
			script := fmt.Sprintf("cat <<'END'\n"+greeting+"END\nexec %q -i\n", flags.nodes, shell)
			return flags.run([]string{"/bin/sh", "-c", script}, os.Environ())
		},
	}
	flags.add(command)
	return command
}

func (f *runFlags) run(command, env []string) error {
	families, err := topology.ParseFamilies(f.families)
	if err != nil {
		return usageError{err}
	}
	proxy, err := control.ParseProxyModes(f.proxy)
	if err != nil {
		return usageError{err}
	}
	self, root, err := module()
	if err != nil {
		return err
	}
	if f.manifests == "" {
		f.manifests = filepath.Join(root, "manifests")
	}
	f.manifests, err = filepath.Abs(f.manifests)
	if err != nil {
		return fmt.Errorf("find the manifests: %w", err)
	}
	config := driver.Config{
		Lab: self, Root: root, Kernel: f.kernel, Kubernetes: f.kube, Memory: f.memory,
		Nodes: f.nodes, ControlPlanes: f.controlPlanes, Families: families, Without: f.without,
		Proxy: proxy, ProxyArgs: f.proxyArgs, Product: f.product, Manifests: f.manifests,
		Programs: filepath.Dir(self), Release: f.release, Firewalls: f.firewalls, DataNetwork: f.dataNetwork,
		Servers: f.servers, KeepLogs: f.keepLogs, Progress: progress(f.quiet), Command: command, Env: env,
		PlaneArgs: control.Args{APIServer: f.apiArgs, ControllerManager: f.managerArgs},
	}
	if f.plugin != driver.None {
		config.Plugin = f.plugin
	}
	config.CiliumSetup, config.CalicoSetup = f.ciliumSetup, f.calicoSetup
	config.Cilium, err = filepath.Abs(f.cilium)
	if err != nil {
		return fmt.Errorf("find the programs of Cilium: %w", err)
	}
	config.Calico, err = filepath.Abs(f.calico)
	if err != nil {
		return fmt.Errorf("find the programs of Calico: %w", err)
	}
	if err := config.Validate(); err != nil {
		return usageError{err}
	}
	status, err := driver.Run(rootContext(), config)
	return result(status, err)
}

func vmCommand() *cobra.Command {
	var config driver.VMConfig
	var quiet bool
	command := &cobra.Command{
		Use:   "vm [flags] -- COMMAND [ARG...]",
		Short: "Run COMMAND as root on a kernel with ip_vs, without a cluster",
		RunE: func(_ *cobra.Command, command []string) error {
			var err error
			config.Lab, config.Root, err = module()
			if err != nil {
				return err
			}
			config.Dir, err = os.Getwd()
			if err != nil {
				return fmt.Errorf("find the current directory: %w", err)
			}
			config.Progress, config.Command, config.Env = progress(quiet), command, os.Environ()
			status, err := driver.RunVM(rootContext(), config)
			return result(status, err)
		},
	}
	addKernelFlags(command, &config.Kernel, &config.Memory, &quiet)
	command.Flags().StringSliceVar(&config.Servers, "servers", []string{"ipvsadm"}, serversUsage)
	command.Flags().StringVar(&config.Disk, "disk", "",
		"absolute path of a file for the disk /dev/ubda of the guest")
	commandArgs(command, 0)
	return command
}

func result(status int, err error) error {
	if err != nil {
		return err
	}
	if status != 0 {
		return statusError(status)
	}
	return nil
}

func progress(quiet bool) io.Writer {
	if quiet {
		return io.Discard
	}
	return os.Stderr
}

// module returns the path of this program and the root of its module. The program must be in the
// directory bin of the module.
func module() (self, root string, err error) {
	self, err = os.Executable()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		return "", "", fmt.Errorf("find the lab's own program: %w", err)
	}
	root = filepath.Dir(filepath.Dir(self))
	if _, err := os.Stat(filepath.Join(root, "e2e/kernel/get.sh")); errors.Is(err,
		os.ErrNotExist) {
		return "", "",
			fmt.Errorf("%s is not below the root of the module: build the lab by go build -o "+
				"bin/lab ./e2e/lab", self)
	}
	if runtime.GOOS != "linux" {
		return "", "", errors.New("the lab needs Linux")
	}
	return self, root, nil
}
