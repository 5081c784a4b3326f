package main

// withoutIPVS begins and ends the demo with kube-proxy.
const withoutIPVS = `This demo needs no ip_vs: Fairlead assigns and announces the addresses, and kube-proxy balances.
Not shown: IPVS, the client's source IP, a connection that outlives its holder, and the quick removal of a dead node's pod.
make demo-ipvs shows these, and first compiles a kernel if yours has no ip_vs.`

const clusterClosing = `
Shown: IPv4 and IPv6 addresses from a pool, an address from a ConfigMap, the diagnosis of a wrong targetPort,
and failover after a killed speaker and after a loss of power.
`

const nextSteps = `Next: docs/start/tutorial.md installs Fairlead in your cluster, and make help lists more demos.
`

// The last lines of each demo say what it has shown, and what to do next.
const (
	kubeProxyClosing = clusterClosing + nextSteps + "\n" + withoutIPVS + "\n"

	ipvsClosing = clusterClosing +
		"IPVS balanced, the pods saw the client's source IP, a download outlived a planned move, and an open connection outlived its holder.\n" + nextSteps

	balancerClosing = `
Shown: two hosts balance without a cluster, and an address moves after a loss of power and by command.
Next: docs/tasks/standalone.md sets this up on your hosts.
`
	routedClosing = `
Shown: all nodes announce one address by BGP, the router spreads the connections, and it forgets a dead node.
Next: docs/tasks/bgp.md sets this up in your cluster.
`
)
