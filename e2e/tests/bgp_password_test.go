package tests

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/kube"
)

// wrongPassword is a part of the problem of a session whose two ends have different passwords.
const wrongPassword = "password"

// TestARouterWithAPassword accepts only sessions with its password. On a kernel without passwords
// FRR accepts all sessions, and a BGPPeer with a password must say what is missing.
func TestARouterWithAPassword(t *testing.T) {
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, nil)
	s.StartRouterForTest(t, "router", strings.Replace(routerConfig(t),
		" ! neighbor fairlead-fabric password PASSWORD", " neighbor fairlead-fabric password right", 1))
	supported := false
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		peer, err := s.Fairlead.FairleadV1alpha1().BGPPeers().Get(ctx, "fabric", metav1.GetOptions{})
		if err != nil {
			return err
		}
		supported = strings.Contains(peer.Status.Problem, wrongPassword)
		if !supported && peer.Status.Sessions != "3/3" {
			err = fmt.Errorf("without a password, the status is %+v", peer.Status)
		}
		return err
	}))

	secrets := s.Core.CoreV1().Secrets(scenario.SystemNamespace)
	secret := &corev1.Secret{
		Name: kube.BGPSecret, StringData: map[string]string{"fabric": "right\n"},
	}
	_, err := secrets.Create(ctx, secret, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() { must(t, secrets.Delete(context.Background(), kube.BGPSecret, metav1.DeleteOptions{})) })
	if !supported {
		waitForSessions(t, s, "fabric", "0/3", "kernel")
		return
	}
	waitForSessions(t, s, "fabric", "3/3", "")
	secret.StringData["fabric"] = "wrong"
	_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{})
	must(t, err)
	waitForSessions(t, s, "fabric", "0/3", wrongPassword)
}
