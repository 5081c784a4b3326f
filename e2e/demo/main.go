// Command demo shows Fairlead in the lab. Run it with make demo. It creates a pool and a Service,
// sends requests from a client, shows the holders of the addresses, maps an address by ConfigMap, finds a wrong
// targetPort, moves an address during a download, kills a speaker, switches off a node that has an address and an API server, and cleans up.
//
// The line "demo: ok" contains the measured times. With the argument kube-proxy, the demo needs no IPVS
// (make demo-kube-proxy). With lb it shows fairlead-lb on two hosts without a cluster (make demo-lb), and with bgp
// one address through all nodes (make demo-bgp). With --picture FILE, the demo also writes the moment without
// power as a picture (make picture).
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

func main() { os.Exit(run()) }

func run() int {
	picture := flag.String("picture", "", "file for a picture of the moment without power")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	story := &story{out: os.Stdout}
	if err := show(ctx, story); err != nil {
		fmt.Printf("\ndemo: FAILED: %s: %v (logs: %s)\n",
			story.step, err, os.Getenv("FAIRLEAD_LAB_LOGS"))
		return 1
	}
	fmt.Printf("\ndemo: ok %s\n", strings.Join(story.figures, " "))
	fmt.Print(story.closing)
	if *picture == "" {
		return 0
	}
	if err := writePicture(*picture, story.pictured); err != nil {
		fmt.Println("demo:", err)
		return 1
	}
	return 0
}

func show(ctx context.Context, story *story) error {
	lab, err := cluster.NewLab()
	if err != nil {
		return err
	}
	s, err := scenario.New(lab)
	if err != nil {
		return err
	}
	var steps []step
	switch flag.Arg(0) {
	case "lb":
		steps = (&balancerDemo{Scenario: s, story: story}).steps()
		story.closing = balancerClosing
	case "bgp":
		steps = (&routedDemo{Scenario: s, story: story}).steps()
		story.closing = routedClosing
	case "kube-proxy":
		steps = (&clusterDemo{Scenario: s, story: story, byKubeProxy: true}).steps()
		story.print("\n" + withoutIPVS)
		story.closing = kubeProxyClosing
	case "":
		steps = (&clusterDemo{Scenario: s, story: story}).steps()
		story.closing = ipvsClosing
	default:
		return fmt.Errorf("there is no demo %q: choose kube-proxy, lb or bgp", flag.Arg(0))
	}
	for _, step := range steps {
		story.begin(step.title)
		limited, cancel := context.WithTimeoutCause(ctx, stepTimeout,
			fmt.Errorf("gave up after %v", stepTimeout))
		err := step.do(limited)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// step is a part of the story.
type step struct {
	title string
	do    func(context.Context) error
}

func (p *clusterDemo) steps() []step {
	death := step{powerLoss, p.powerOffWithPod}
	moves := []step{{"a download outlives a planned move of its address", p.moveDuringDownload}}
	if p.byKubeProxy {
		death, moves = step{"a node loses power, with its address and its API server", p.powerOffWithoutPod}, nil
	}
	return slices.Concat([]step{
		{"the cluster", p.showCluster},
		{"a pool of addresses, and a Service of type LoadBalancer", p.createService},
		{"a client outside the cluster sends requests to both addresses", p.sendRequests},
		{"a Lease for each address names the node that answers for it", p.showHolders},
		{"a ConfigMap maps one more address", p.mapAddress},
		{"a wrong targetPort, and the command that finds it", p.findMistake},
	}, moves, []step{
		{"the speaker of a holder is killed (SIGKILL)", p.killSpeaker},
		death,
		{"the Service is deleted", p.deleteService},
	})
}
