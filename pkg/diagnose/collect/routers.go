package collect

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/config/routerconfig"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/kube"
)

// BGPCluster reads the Nodes, BGPPeers and VIPPools from which a router's configuration is generated.
func (r *Reader) BGPCluster(ctx context.Context) (routerconfig.Cluster, error) {
	var facts explain.Facts
	if err := r.readNodes(ctx, &facts); err != nil {
		return routerconfig.Cluster{}, fmt.Errorf("read Nodes: %w", err)
	}
	recordUnread(&facts, r.readLeases(ctx, &facts), "The BGP neighbor addresses are taken from the Node objects instead")

	api := r.Clients.Fairlead.FairleadV1alpha1()
	peers, err := api.BGPPeers().List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return routerconfig.Cluster{}, fmt.Errorf("the BGPPeer CRD is not installed in this cluster. Install this version of "+
			"Fairlead, including its CRDs: %w", err)
	}
	if err != nil {
		return routerconfig.Cluster{}, fmt.Errorf("read BGPPeers: %w", err)
	}

	pools, err := api.VIPPools().List(ctx, metav1.ListOptions{})
	if err != nil {
		return routerconfig.Cluster{}, fmt.Errorf("read VIPPools: %w", err)
	}

	cluster := routerconfig.Cluster{Peers: peers.Items, Pools: pools.Items, Secret: kube.BGPSecret, Unread: facts.Unread}
	for _, node := range facts.Nodes {
		info := facts.Heartbeats[node.Name].Info
		cluster.Nodes = append(cluster.Nodes, routerconfig.Node{
			Name: node.Name, Labels: node.Labels, StatusAddresses: kube.NodeAddresses(node),
			Addresses: info.Addresses, Interfaces: info.Interfaces, Gateways: info.Gateways, Sessions: info.Sessions,
		})
	}
	return cluster, nil
}
