package setup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// IPVS looks up each packet in one hash table of connections. The module's parameter sets the number of
// buckets as a power of two (net/netfilter/ipvs/ip_vs_conn.c). The kernel's default is 12, and long chains
// then slow down new connections. 2^20 buckets take 8 MB, and older kernels accept no more.
const (
	bucketParameter          = "conn_tab_bits"
	bucketFile               = "/sys/module/ip_vs/parameters/" + bucketParameter
	bucketBits               = 20
	minRecommendedBucketBits = 18
)

// loadIPVS loads the module with a large table, unless the host's configuration sets a size. A module
// that is loaded stays as it is.
func loadIPVS(ctx context.Context) {
	args := []string{"--quiet", "ip_vs"}
	// The output has the options from modprobe.d and from the kernel's command line.
	planned, _ := exec.CommandContext(ctx, "modprobe", "--show-depends", "ip_vs").Output()
	if !strings.Contains(string(planned), bucketParameter+"=") {
		args = append(args, fmt.Sprintf("%s=%d", bucketParameter, bucketBits))
	}
	_ = exec.CommandContext(ctx, "modprobe", args...).Run()
}

// connTableFindings checks the size of the IPVS connection table. It finds nothing if the kernel does not tell the size.
func connTableFindings(file string) []sysctl.Finding {
	text, _ := os.ReadFile(file)
	bits, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 5)
	if err != nil {
		return nil
	}
	finding := sysctl.Finding{What: "IPVS connection table", State: sysctl.OK, Why: "to keep lookups fast when there are many " +
		"connections"}
	if bits < minRecommendedBucketBits {
		finding.State, finding.Detail = sysctl.Note, fmt.Sprintf("the table has only %d buckets", 1<<bits)
		finding.Remedy = fmt.Sprintf("if this host handles more than %[3]d concurrent connections, add ip_vs.%[1]s=%[2]d to the "+
			"kernel command line and reboot", bucketParameter, bucketBits, 10<<bits)
	}
	return []sysctl.Finding{finding}
}
