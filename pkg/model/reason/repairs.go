package reason

import (
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const codeRepaired = "Repaired"

// What a speaker has repaired after another program changed the kernel. Each sentence has the known causes.
var (
	RepairedSysctls = &Reason{Code: codeRepaired, Sentence: "another program changed sysctls that Fairlead needs, and Fairlead restored " +
		"them. Check /etc/sysctl.d and any tuning tools on this node. The log lists the sysctls"}
	RepairedNFTables = &Reason{Code: codeRepaired, Sentence: "another program deleted or changed the nftables table inet fairlead, and " +
		"Fairlead restored it. Without the table, unused ports of VIPs are open and replies of backends bypass this node. " +
		"Check for a program that runs nft flush ruleset, such as nftables.service when it starts or reloads"}
	RepairedIPVS = &Reason{Code: codeRepaired, Sentence: "another program removed or changed the IPVS services of VIPs, and Fairlead " +
		"restored them. This is expected when kube-proxy starts in nftables mode. " +
		"Otherwise check for other programs that use IPVS or run ipvsadm -C"}
	RepairedBesideKubeProxy = &Reason{Code: codeRepaired, Sentence: "kube-proxy in ipvs mode (interface " + model.KubeProxyDevice +
		") removes the IPVS services of VIPs at every sync. Fairlead restored them, but connections fail meanwhile. " +
		"Pass the VIP ranges to kube-proxy with --ipvs-exclude-cidrs, and set --nodeport-addresses=primary (ipvs.excludeCIDRs and " +
		"nodePortAddresses in its configuration)"}
	RepairedAddresses = &Reason{Code: codeRepaired, Sentence: "another program removed VIPs from their interface, and Fairlead added them " +
		"again. Check the program that manages this node's addresses, such as NetworkManager or systemd-networkd"}
)

// DamagedByKubeProxy is a fault, because kube-proxy repeats its damage.
var DamagedByKubeProxy = fault("DamagedByKubeProxy", "within the last 10 minutes, "+RepairedBesideKubeProxy.Sentence, "")

// DamageCountsFor is how long DamagedByKubeProxy lasts after a repair. Released speakers tell of it only by events, of
// which client-go sends one in five minutes after a burst.
const DamageCountsFor = 10 * time.Minute
