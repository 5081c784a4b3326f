package tests

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

const (
	tutorialPage      = "docs/start/tutorial.md"
	tutorialNamespace = "tutorial"
	// logsWithoutKubelet answers the one command of the tutorial that needs a kubelet.
	logsWithoutKubelet = `kubectl() {
  if [ "$*" != "-n tutorial logs -l app=traefik" ]; then command kubectl "$@"; return; fi
  for node in n1 n2 n3; do lab exec traefik-$node tail /run/traefik.log; done
}
`
)

// tutorial is a reader of the tutorial, and does the work of the kubelets.
type tutorial struct {
	*scenario.Scenario
	traefik string // the path of the program
	vip     netip.Addr
	// steps are still to do. Each gets a new shell, which begins with prelude.
	steps   []pageStep
	prelude string
}

// TestTutorial runs the commands of the tutorial word for word, with the real Traefik and nginx. It leaves out the
// building and installing of the image, because the lab has installed Fairlead.
func TestTutorial(t *testing.T) {
	soakOnly(t, "needs Traefik")
	s, ctx := connect(t)
	nodes := nodesWith(t, s, "--plugin k3s", func(host cluster.Host) bool { return host.Plugin == cluster.K3s })
	traefik, err := outputOfCommands(ctx, "../traefik/get.sh cached")
	must(t, err)
	steps := stepsOfPage(t, tutorialPage)
	r := &tutorial{
		Scenario: s, traefik: strings.TrimSpace(traefik), vip: netip.MustParseAddr("10.87.200.50"),
		steps: steps[1:], prelude: logsWithoutKubelet + steps[0].commands,
	}
	t.Cleanup(func() { runCommands(context.Background(), t, "kubectl delete vippool lan --ignore-not-found") })

	r.runStepsThrough(t, "create ingress")
	for _, node := range nodes {
		r.addPods(t, node.Name)
		r.startContainers(t, node.Name)
	}
	if log := r.runStepsThrough(t, "grep first"); strings.Contains(log, labAddresses.Replace("192.0.2.200")) {
		t.Errorf("Traefik sees the client with Masquerade: %s", log)
	}
	// external-dns reads the address from the Ingress.
	runCommands(ctx, t, "kubectl -n tutorial wait ingress/site --for=jsonpath='{.status.loadBalancer.ingress[0].ip}'="+r.vip.String())

	r.runStepsThrough(t, "grep second")
	url := scenario.URL(r.vip, 80)
	wantServed(t, s, "client", servedBy{url: {"nginx"}})
	r.runStepsThrough(t, "kind: NetworkPolicy")
	wantServed(t, s, "client", servedBy{url: nil})

	r.runStepsThrough(t, "get vips")
	r.switchHolderOffAndOn(t)
	r.runStepsThrough(t, "delete namespace")
	if len(r.steps) > 0 {
		t.Errorf("%s has steps after its cleanup: %v", tutorialPage, r.steps)
	}
}

// runStepsThrough runs the next steps, up to the one with a text in its commands, and returns that step's output.
func (r *tutorial) runStepsThrough(t *testing.T, text string) string {
	t.Helper()
	for i, step := range r.steps {
		last := strings.Contains(step.commands, text)
		step.commands = r.prelude + step.commands
		if out := step.run(t.Context(), t); last {
			r.steps = r.steps[i+1:]
			return out
		}
	}
	t.Fatalf("%s has no further command with %q", tutorialPage, text)
	return ""
}

func (r *tutorial) addPods(t *testing.T, node string) {
	t.Helper()
	for _, app := range []string{"traefik", "site"} {
		pod, err := r.AddPod(t.Context(), cluster.Pod{
			Name: app + "-" + node, Namespace: tutorialNamespace, Node: node,
			Labels: map[string]string{"app": app}, Listen: []string{"tcp:9000"}, // the lab's own server is not used
		})
		must(t, err)
		t.Cleanup(func() { must(t, r.DeletePod(context.Background(), pod.Name)) })
	}
}

// startContainers starts nginx, and Traefik with the arguments and the service account of its DaemonSet.
func (r *tutorial) startContainers(t *testing.T, node string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	r.RunInBackground(t, "site-"+node, `daemon off; master_process off; pid /run/nginx.pid; events {}
		http { access_log off; server { listen 80; return 200 "nginx $remote_addr\n"; } }`,
		"cat > /run/nginx.conf && exec nginx -e stderr -c /run/nginx.conf")

	set, err := r.Core.AppsV1().DaemonSets(tutorialNamespace).Get(ctx, "traefik", metav1.GetOptions{})
	must(t, err)
	spec, pod := set.Spec.Template.Spec, "traefik-"+node
	token, err := outputOfCommands(ctx, "kubectl -n tutorial create token "+spec.ServiceAccountName)
	must(t, err)
	authority, err := outputOfCommands(ctx,
		"kubectl config view --flatten -o jsonpath='{.clusters[0].cluster.certificate-authority-data}'")
	must(t, err)
	r.RunInBackground(t, pod, token, fmt.Sprintf(`account=/run/secrets/kubernetes.io/serviceaccount
		mkdir -p $account && cat > $account/token && echo %s | base64 -d > $account/ca.crt &&
		exec env -i KUBERNETES_SERVICE_HOST=10.96.0.1 KUBERNETES_SERVICE_PORT=443 %q %s > /run/traefik.log`,
		authority, r.traefik, strings.Join(spec.Containers[0].Args, " ")))

	probe := spec.Containers[0].ReadinessProbe.HTTPGet
	must(t, scenario.Until(ctx, func() error {
		_, err := r.Output(ctx, pod, "curl", "-sSf", "http://127.0.0.1:"+probe.Port.String()+probe.Path)
		return err
	}))
}

// switchHolderOffAndOn cuts the power during the tutorial's loop of requests.
func (r *tutorial) switchHolderOffAndOn(t *testing.T) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	holder, err := r.Holder(ctx, r.vip, "")
	must(t, err)
	off := make(chan error, 1)
	timer := time.AfterFunc(3*time.Second, func() { off <- r.Fault(ctx, cluster.PowerOff, holder) })
	defer timer.Stop()
	marks := r.runStepsThrough(t, "/ping")
	must(t, <-off)
	// A failure takes 0.7 s, so three of them are as long as maxDeadPodTime.
	if !regexp.MustCompile(`^\.+X[.X]{0,9}\.+\n$`).MatchString(marks) || strings.Count(marks, "X") > 3 {
		t.Errorf("the loop printed %s, want one gap with at most three failures", marks)
	}
	successor, err := r.Holder(ctx, r.vip, holder)
	must(t, err)

	must(t, r.Fault(ctx, cluster.PowerOn, holder))
	r.startContainers(t, holder)
	r.runStepsThrough(t, "fairlead test")
	if now, err := r.Holder(t.Context(), r.vip, ""); err != nil || now != successor {
		t.Errorf("the holder is %s (%v), want the VIP to stay on %s", now, err, successor)
	}
}
