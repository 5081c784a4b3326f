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

// IPVS looks up each packet in one hash table of connections. The module parameter conn_tab_bits sets the number of
// buckets as a power of two (net/netfilter/ipvs/ip_vs_conn.c). With the kernel's default of 12, long hash chains slow
// down new connections. 2^20 buckets take 8 MB, and are the maximum on older kernels.
const (
	bucketParameter          = "conn_tab_bits"
	bucketFile               = "/sys/module/ip_vs/parameters/" + bucketParameter
	bucketBits               = 20
	minRecommendedBucketBits = 18
)

// loadIPVS loads the module ip_vs with a large connection table, unless the host's configuration sets a size. It has no
// effect if the module is already loaded.
func loadIPVS(ctx context.Context) {
	args := []string{"--quiet", "ip_vs"}
	// The output has the options from modprobe.d and from the kernel's command line.
	planned, _ := exec.CommandContext(ctx, "modprobe", "--show-depends", "ip_vs").Output()
	if !strings.Contains(string(planned), bucketParameter+"=") {
		args = append(args, fmt.Sprintf("%s=%d", bucketParameter, bucketBits))
	}
	_ = exec.CommandContext(ctx, "modprobe", args...).Run()
}

// connTableFindings checks the size of the IPVS connection table. It returns nothing if the kernel does not expose the
// size.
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
