package setup

import (
	"errors"
	"time"

	"github.com/spf13/pflag"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
)

// IdleTimeout is the value of --tcp-idle-timeout, or 0 without the flag.
type IdleTimeout time.Duration

// maxIdleTimeout is conntrack's default timeout for established TCP connections. A longer IPVS timeout would be
// useless, because conntrack would drop the connection first.
const maxIdleTimeout = 120 * time.Hour

// AddFlag adds the flag.
func (t *IdleTimeout) AddFlag(flags *pflag.FlagSet) {
	flags.Var(t, "tcp-idle-timeout", "how long IPVS keeps an idle TCP connection, in whole minutes such as 30m or 3h; if unset, 24h "+
		"or the timeout that another program has set")
}

// Set implements pflag.Value.
func (t *IdleTimeout) Set(text string) error {
	value, err := time.ParseDuration(text)
	inRange := value >= time.Minute && value <= maxIdleTimeout
	if err != nil || !inRange || value%time.Minute != 0 {
		return errors.New("must be a whole number of minutes between 1m and 120h, such as 30m or 3h")
	}
	*t = IdleTimeout(value)
	return nil
}

func (t *IdleTimeout) String() string {
	if *t == 0 {
		return ""
	}
	return time.Duration(*t).String()
}

// Type implements pflag.Value.
func (*IdleTimeout) Type() string { return "duration" }

func (t *IdleTimeout) applyTo(kernel *ipvs.Kernel) error {
	if *t != 0 {
		return kernel.SetIdleTimeout(time.Duration(*t))
	}
	_, err := kernel.RaiseIdleTimeout()
	return err
}
