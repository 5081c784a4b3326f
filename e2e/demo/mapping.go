package main

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// mapped is in no pool.
var mapped = netip.MustParseAddr("10.87.2.60")

// mapAddress serves the Service at an address of a ConfigMap, and removes that address again.
func (p *clusterDemo) mapAddress(ctx context.Context) error {
	target := "default/web"
	if p.byKubeProxy {
		p.story.say("the entry %s=%s needs IPVS; here an empty entry announces the address, and kube-proxy serves it", mapped, target)
		target = ""
		if err := p.patchService(ctx, fmt.Sprintf(`{"spec":{"externalIPs":[%q]}}`, mapped)); err != nil {
			return err
		}
	}
	entry := fmt.Sprintf("--from-literal=%s=%s", mapped, target)
	if err := p.story.kubectl(ctx, "-n", scenario.SystemNamespace, "create", "configmap", "fairlead-vips", entry); err != nil {
		return err
	}
	url := scenario.URL(mapped, 80)
	var answer string
	if err := scenario.Until(ctx, func() (err error) {
		answer, err = p.Output(ctx, "client", "curl", "-sSf", "--max-time", "1", url)
		return err
	}); err != nil {
		return err
	}
	p.story.show("curl "+url, answer)
	return p.unmapAddress(ctx)
}

func (p *clusterDemo) unmapAddress(ctx context.Context) error {
	if _, err := kubectl(ctx, "", "patch", "service", "web", "-p", `{"spec":{"externalIPs":null}}`); err != nil {
		return err
	}
	if err := p.story.kubectl(ctx, "-n", scenario.SystemNamespace, "delete", "configmap", "fairlead-vips"); err != nil {
		return err
	}
	return p.WaitUntilRemoved(ctx, mapped)
}
