package kube

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func node(change ...func(*corev1.Node)) *corev1.Node {
	n := &corev1.Node{
		Name: "n1", Labels: map[string]string{"rack": "1"},
		Annotations: map[string]string{"long": "text"},
		Status: corev1.NodeStatus{
			Conditions: []corev1.NodeCondition{{
				Type: corev1.NodeReady, Status: corev1.ConditionTrue, Message: "kubelet is posting ready status",
			}},
			Addresses: []corev1.NodeAddress{
				{Type: corev1.NodeHostName, Address: "192.0.2.99"},
				{Type: corev1.NodeExternalIP, Address: "203.0.113.1"},
				{Type: corev1.NodeInternalIP, Address: "192.0.2.1"},
				{Type: corev1.NodeInternalIP, Address: "2001:db8::1"},
			},
			Images: []corev1.ContainerImage{{SizeBytes: 1 << 30}},
		},
	}
	for _, apply := range change {
		apply(n)
	}
	return n
}

func TestNodesKeepOnlyFieldsThatASpeakerReads(t *testing.T) {
	trimmed, err := stripUnusedFields(node())
	if err != nil {
		t.Fatal(err)
	}
	n := trimmed.(*corev1.Node)
	if got := fmt.Sprint(NodeAddresses(n)); got != "[192.0.2.1 2001:db8::1 203.0.113.1]" {
		t.Errorf("addresses %s, want the internal ones before the external one", got)
	}
	if !NodeReady(n) || n.Labels["rack"] != "1" {
		t.Error("the condition or the labels were removed")
	}
	if n.Annotations != nil || n.Status.Images != nil || n.Status.Conditions[0].Message != "" {
		t.Error("unused fields were kept")
	}
}

func TestOnlyRelevantNodeUpdatesNotify(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*corev1.Node)
		want   bool
	}{
		"heartbeat is not relevant": {func(n *corev1.Node) {
			n.Status.Conditions[0].LastHeartbeatTime = metav1.Now()
		}, false},
		"Ready condition is relevant": {func(n *corev1.Node) {
			n.Status.Conditions[0].Status = corev1.ConditionUnknown
		}, true},
		"new boot ID is relevant":   {func(n *corev1.Node) { n.Status.NodeInfo.BootID = "2" }, true},
		"changed label is relevant": {func(n *corev1.Node) { n.Labels["rack"] = "2" }, true},
		"changed address is relevant": {func(n *corev1.Node) {
			n.Status.Addresses[2].Address = "192.0.2.2"
		}, true},
		"removed address is relevant": {func(n *corev1.Node) {
			n.Status.Addresses = n.Status.Addresses[:2]
		}, true},
	} {
		if got := isRelevant(node(), node(test.change)); got != test.want {
			t.Errorf("%s: relevant is %v, want %v", name, got, test.want)
		}
	}
}

// A VIP may be deleted and created again while the watch is interrupted. The informer then reports
// an update from one object to the other, and both are in generation 1.
func TestVIPThatWasCreatedAgainNotifies(t *testing.T) {
	vip := func(uid types.UID) *v1alpha1.VIP {
		return &v1alpha1.VIP{Name: "192.0.2.1", UID: uid, Generation: 1}
	}
	if isRelevant(vip("a"), vip("a")) || !isRelevant(vip("a"), vip("b")) {
		t.Error("want a notification for the new object alone")
	}
}

func TestANewHolderNotifiesOnlyForAVIPWithAGateway(t *testing.T) {
	for gateway, want := range map[v1alpha1.GatewayAddress]bool{"": false, "192.0.2.254/24": true} {
		before := &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Gateway: gateway}}
		now := before.DeepCopy()
		now.Status.Node = "n2"
		if got := isRelevant(before, now); got != want {
			t.Errorf("with gateway %q a new holder notifies: %v, want %v", gateway, got, want)
		}
	}
}

// Deleting the CRD deletes all VIPs with their frontends.
func TestClusterKeepsVIPsForAWhileAfterCRDDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notified := 0
		w := &Cluster{notify: func() { notified++ }}
		vip := func(name string) *v1alpha1.VIP {
			return &v1alpha1.VIP{
				Name: name,
				Spec: v1alpha1.VIPSpec{Address: name, Frontends: []v1alpha1.Frontend{{Port: 80}}},
			}
		}
		lost, restored, released := vip("192.0.2.1"), vip("192.0.2.2"), vip("192.0.2.3")
		missed := vip("192.0.2.4") // the watch missed this deletion
		for _, v := range []*v1alpha1.VIP{lost, restored, released, missed} {
			w.updateVIP(nil, v, false)
		}
		withoutFrontends := released.DeepCopy()
		withoutFrontends.Spec.Frontends = nil
		w.updateVIP(released, withoutFrontends, false)
		w.updateVIP(withoutFrontends, nil, false)
		w.updateVIP(lost, nil, false)
		w.updateVIP(restored, nil, false)
		w.updateVIP(missed, nil, true)
		if w.VIP(lost.Name) == nil || w.VIP(released.Name) != nil {
			t.Errorf("VIPs after the deletion: %v, want the VIPs that had frontends", w.VIPs())
		}
		again := restored.DeepCopy()
		w.updateVIP(nil, again, false)
		time.Sleep(missedVIPLifetime + time.Second)
		synctest.Wait()
		if w.VIP(missed.Name) != nil || w.VIP(lost.Name) == nil {
			t.Errorf("VIPs %v after %s, want all but the missed one", w.VIPs(), missedVIPLifetime)
		}
		time.Sleep(lostVIPLifetime + time.Second)
		synctest.Wait()
		if got := w.VIPs(); len(got) != 1 || got[0] != again || notified != 2 {
			t.Errorf("VIPs %v after %s and %d notifications, want the new VIP and 2", got, lostVIPLifetime, notified)
		}
	})
}
