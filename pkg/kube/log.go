package kube

import (
	"flag"
	"os"

	"github.com/spf13/pflag"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model/printable"
)

// AddLogFlags adds klog's flags -v and --vmodule, and filters unprintable characters from the log. Both change settings
// of the whole process, so only main calls AddLogFlags.
func AddLogFlags(flags *pflag.FlagSet) {
	all := flag.NewFlagSet("klog", flag.ContinueOnError)
	klog.InitFlags(all)
	for _, name := range []string{"v", "vmodule"} {
		f := pflag.PFlagFromGoFlag(all.Lookup(name))
		flags.AddFlag(f)
	}
	// klog does not escape line breaks in values, and offers no way to filter what it writes directly to standard
	// error. So configure klog as if it logged to files, and then give it a filtering writer in place of those files.
	for name, value := range map[string]string{
		"logtostderr": "false", "stderrthreshold": "FATAL", "one_output": "true",
	} {
		_ = all.Set(name, value) // cannot fail, because the values are valid
	}
	klog.SetOutput(printable.Writer(os.Stderr))
}
