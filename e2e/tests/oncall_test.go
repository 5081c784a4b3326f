package tests

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/generated/clientset/versioned"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// onCall is a user with the roles fairlead-on-call, and no other rights.
const onCall = "on-call"

// asOnCall ends the arguments of a command of the plugin.
const asOnCall = " --as " + onCall

func bindOnCall(ctx context.Context, t *testing.T, s *scenario.Scenario) {
	t.Helper()
	name, subjects := metav1.ObjectMeta{Name: onCall}, []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: onCall}}
	everywhere, inSystem := s.Core.RbacV1().ClusterRoleBindings(), s.Core.RbacV1().RoleBindings(scenario.SystemNamespace)
	_, err := everywhere.Create(ctx, &rbacv1.ClusterRoleBinding{ObjectMeta: name, Subjects: subjects,
		RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "fairlead-on-call"}}, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() { must(t, everywhere.Delete(context.Background(), onCall, metav1.DeleteOptions{})) })
	_, err = inSystem.Create(ctx, &rbacv1.RoleBinding{ObjectMeta: name, Subjects: subjects,
		RoleRef: rbacv1.RoleRef{Kind: "Role", Name: "fairlead-on-call"}}, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() { must(t, inSystem.Delete(context.Background(), onCall, metav1.DeleteOptions{})) })
}

// TestOnCallFindsTheBrokenStep asks real speakers with the rights of a person on call.
func TestOnCallFindsTheBrokenStep(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	bindOnCall(ctx, t, s)
	addresses := webService(t, s, "tried", "n1", "n2")
	waitForTest(t, "tried"+asOnCall, passesFully, okStep("ARP"), okStep("NDP"), okStep("from a node", "20 of 20", "GET /", "200"),
		okStep("backend", "tried-1"), okStep("backend", "tried-2"))

	holder, err := s.Holder(ctx, addresses[0], "")
	must(t, err)
	_, err = s.Output(ctx, holder, "nft", "table ip oncall { chain in { type filter hook input priority 0; ip daddr "+
		addresses[0].String()+" meta mark 0 tcp dport 80 reject; }; }") // only a packet tells whether the mark matches
	must(t, err)
	t.Cleanup(func() { s.Output(context.Background(), holder, "nft", "delete table ip oncall") })
	waitForTest(t, "tried"+asOnCall, fails, brokenStep("firewall", "", holder, "table ip oncall, chain in"))
	_, err = s.Output(ctx, holder, "nft",
		"flush table ip oncall; table ip oncall { chain on { type filter hook forward priority 0; policy drop; }; }")
	must(t, err)
	waitForTest(t, "tried"+asOnCall, fails, brokenStep("firewall", "", holder, "table ip oncall, chain on", "ct state established"))
	_, err = s.Output(ctx, holder, "nft", "delete table ip oncall")
	must(t, err)

	_, err = s.Core.CoreV1().Services(scenario.Namespace).Patch(ctx, "tried", types.StrategicMergePatchType,
		[]byte(`{"spec":{"ports":[{"port":80,"targetPort":81}]}}`), metav1.PatchOptions{})
	must(t, err)
	waitForTest(t, "tried"+asOnCall, fails, brokenStep("backend", reason.WrongTargetPort.Code, "tried-1", "81"),
		brokenStep("backend", reason.WrongTargetPort.Code, "tried-2", "81"))

	must(t, scenario.Until(ctx, func() error {
		archive := filepath.Join(t.TempDir(), "report.tar.gz")
		if _, _, err := runPlugin(ctx, t, "report", "--as", onCall, "--nodes", "n3", "--file", archive); err != nil {
			return err
		}
		out, err := exec.Command("tar", "-xzOf", archive, "--wildcards", "*/nodes/n3/*", "*/services.yaml").Output()
		if err == nil && (!strings.Contains(string(out), "CAP_NET_ADMIN") || !strings.Contains(string(out), "targetPort: 81") ||
			!strings.Contains(string(out), addresses[1].String()+" ")) {
			err = fmt.Errorf("the report lacks the check or the table of n3, or the Service:\n%s", out)
		}
		return err
	}))
}

// TestOnCallSpeakersAnswerOnlyForTheirNodes writes an answer in the name of two nodes.
func TestOnCallSpeakersAnswerOnlyForTheirNodes(t *testing.T) {
	s, ctx := connect(t)
	config, err := s.Kubeconfig()
	must(t, err)
	queries := s.Fairlead.FairleadV1alpha1().NodeQueries()
	for node, want := range map[string]string{"asked": "<nil>", "other": "ValidatingAdmissionPolicy"} {
		config.Impersonate = rest.ImpersonationConfig{
			UserName: "system:serviceaccount:" + scenario.SystemNamespace + ":fairlead-speaker",
			Extra:    map[string][]string{"authentication.kubernetes.io/node-name": {node}},
		}
		speaker, err := versioned.NewForConfig(config)
		must(t, err)
		must(t, scenario.Until(ctx, func() error { // the API server needs a moment for a new policy
			query, err := queries.Create(ctx, &v1alpha1.NodeQuery{GenerateName: "policy-",
				Spec: v1alpha1.NodeQuerySpec{Node: "asked", Topic: "Test"}}, metav1.CreateOptions{})
			if err != nil {
				return err
			}
			defer queries.Delete(ctx, query.Name, metav1.DeleteOptions{})
			_, err = speaker.FairleadV1alpha1().NodeQueries().Patch(ctx, query.Name, types.MergePatchType,
				[]byte(`{"status":{"refusal":"no"}}`), metav1.PatchOptions{}, "status")
			if !strings.Contains(fmt.Sprint(err), want) {
				return fmt.Errorf("the speaker of node %s gets error %w, want %s", node, err, want)
			}
			return nil
		}))
	}
}
