package reason

import (
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const codeRepaired = "Repaired"

// What a speaker has repaired after another program changed the kernel. Each sentence has the known causes.
var (
	RepairedSysctls = &Reason{Code: codeRepaired, Sentence: "another program changed sysctls that Fairlead needs. Fairlead " +
		"restored them. Look in /etc/sysctl.d and at programs that tune this node. The log names the sysctls"}
	RepairedNFTables = &Reason{Code: codeRepaired, Sentence: "another program deleted or changed the nftables table inet fairlead. " +
		"Fairlead restored the table. Without it, closed ports of VIPs are open, and answers of backends bypass this node. " +
		"Look for a program that runs nft flush ruleset, such as nftables.service when it starts or reloads"}
	RepairedIPVS = &Reason{Code: codeRepaired, Sentence: "another program removed or changed IPVS services of VIPs. Fairlead " +
		"restored them. kube-proxy does this when it starts in nftables mode; so do other programs that use IPVS, and ipvsadm -C"}
	RepairedBesideKubeProxy = &Reason{Code: codeRepaired, Sentence: "kube-proxy in ipvs mode (interface " + model.KubeProxyDevice +
		") removes the IPVS services of VIPs at every sync. Fairlead restored them, but connections fail meanwhile. " +
		"Pass the networks of the VIPs to kube-proxy as --ipvs-exclude-cidrs, and set " +
		"--nodeport-addresses=primary (KubeProxyConfiguration: ipvs.excludeCIDRs, nodePortAddresses)"}
	RepairedAddresses = &Reason{Code: codeRepaired, Sentence: "another program removed VIPs from their interface. The VIPs were " +
		"bound again. Look for the program that manages the addresses of this node"}
)

// DamagedByKubeProxy is a fault, because kube-proxy repeats its damage.
var DamagedByKubeProxy = fault("DamagedByKubeProxy", "within the last 10 minutes, "+RepairedBesideKubeProxy.Sentence, "")

// DamageCountsFor is how long DamagedByKubeProxy lasts after a repair. Released speakers tell of it only by events, of
// which client-go sends one in five minutes after a burst.
const DamageCountsFor = 10 * time.Minute
