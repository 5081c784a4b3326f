package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// downloadLines reads from one connection at about 5 MB a second, and prints a line for each megabyte. The address is its argument.
const downloadLines = `exec 3<"/dev/tcp/$1/19"
while [ "$(head -c 1000000 <&3 | wc -c)" = 1000000 ]; do echo; sleep 0.2; done`

// afterMove is how many megabytes must arrive after the old holder has removed the VIP. It exceeds the buffers of a socket.
const afterMove = 15

// moveDuringDownload moves the VIP of a Service with the default forwarding mode while a client downloads from it.
func (p *clusterDemo) moveDuringDownload(ctx context.Context) error {
	addr, err := p.createFileService(ctx)
	if err != nil {
		return err
	}
	from, err := p.Holder(ctx, addr, "")
	if err != nil {
		return err
	}
	downloading, stop := context.WithCancel(ctx)
	defer stop()
	megabytes := p.download(downloading, addr)
	if !megabytes.Scan() {
		return megabytes.Err()
	}
	p.story.say("a client downloads from %s, which has the default forwarding mode Masquerade and is held by %s", addr, from)
	to := p.nodes[(slices.Index(p.nodes, from)+1)%len(p.nodes)]
	if err := p.story.kubectl(ctx, "fairlead", "move", "files", to); err != nil {
		return err
	}
	for received := 0; received < afterMove; received++ {
		if !megabytes.Scan() {
			return megabytes.Err()
		}
		if received == 0 && p.CheckOneHolder(ctx, addr) != nil {
			received--
		}
	}
	p.story.say("only %s has the address now, and another %d MB have arrived on the same connection", to, afterMove)
	if err := p.showOldHolder(ctx); err != nil {
		return err
	}
	stop()
	return p.deleteFileService(ctx, addr)
}

func (p *clusterDemo) createFileService(ctx context.Context) (netip.Addr, error) {
	pod := cluster.Pod{Name: "files", Namespace: scenario.Namespace, Node: p.nodes[0], Labels: map[string]string{"app": "files"}, Listen: []string{"chargen:19"}}
	if _, err := p.AddPod(ctx, pod); err != nil {
		return netip.Addr{}, err
	}
	service := scenario.Service("files", scenario.IPv4Only, func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationForwarding: "Masquerade"}
		service.Spec.Selector, service.Spec.Ports = pod.Labels, []corev1.ServicePort{{Port: 19}}
	})
	if _, err := p.CreateService(ctx, service); err != nil {
		return netip.Addr{}, err
	}
	addresses, err := p.AddressesIn(ctx, corev1.LoadBalancerIPModeProxy, "files", 1)
	if err != nil {
		return netip.Addr{}, err
	}
	return addresses[0], scenario.Until(ctx, func() error {
		_, err := p.Output(ctx, "client", "timeout", "1", "bash", "-c", `exec 3<"/dev/tcp/$1/19"`, "bash", addresses[0].String())
		return err
	})
}

// download starts a download that ends with the context. The result has a line for each megabyte.
func (p *clusterDemo) download(ctx context.Context, addr netip.Addr) *bufio.Scanner {
	lines, out := io.Pipe()
	context.AfterFunc(ctx, func() { lines.CloseWithError(context.Cause(ctx)) })
	go func() {
		err := p.Exec(ctx, "client", cluster.Stdio{Out: out}, "bash", "-c", downloadLines, "bash", addr.String())
		out.CloseWithError(errors.Join(fmt.Errorf("the download from %s ended", addr), err))
	}()
	return bufio.NewScanner(lines)
}

func (p *clusterDemo) showOldHolder(ctx context.Context) error {
	return scenario.Until(ctx, func() error {
		answer, err := kubectl(ctx, "", "fairlead", "why", "files")
		for line := range strings.Lines(answer) {
			if strings.HasPrefix(line, "Old holder:") {
				p.story.show("kubectl fairlead why files | grep Old", line)
				return nil
			}
		}
		return errors.Join(fmt.Errorf("kubectl fairlead why names no old holder:\n%s", answer), err)
	})
}

func (p *clusterDemo) deleteFileService(ctx context.Context, addr netip.Addr) error {
	if _, err := kubectl(ctx, "", "delete", "service", "files"); err != nil {
		return err
	}
	return errors.Join(p.DeletePod(ctx, "files"), p.WaitUntilRemoved(ctx, addr))
}
