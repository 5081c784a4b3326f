package kube

import "github.com/spf13/pflag"

// AddRetiredFlags adds flags of earlier releases that have no effect any more.
func AddRetiredFlags(flags *pflag.FlagSet) {
	const name = "gossip-secret"
	flags.String(name, "", "no effect")
	_ = flags.MarkDeprecated(name, "speakers no longer need a key") // fails only if the flag is not defined
}
