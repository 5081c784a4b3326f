package kube

import (
	"flag"
	"os"

	"github.com/spf13/pflag"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model/printable"
)

// AddLogFlags adds the flags -v and --vmodule of klog, and makes the log printable. Both change
// settings of the whole process, so only main calls AddLogFlags.
func AddLogFlags(flags *pflag.FlagSet) {
	all := flag.NewFlagSet("klog", flag.ContinueOnError)
	klog.InitFlags(all)
	for _, name := range []string{"v", "vmodule"} {
		f := pflag.PFlagFromGoFlag(all.Lookup(name))
		flags.AddFlag(f)
	}
	// klog writes values with line breaks as they are. It has no filter for standard error, but
	// takes a writer in the place of its files.
	for name, value := range map[string]string{
		"logtostderr": "false", "stderrthreshold": "FATAL", "one_output": "true",
	} {
		_ = all.Set(name, value) // the values are valid
	}
	klog.SetOutput(printable.Writer(os.Stderr))
}
