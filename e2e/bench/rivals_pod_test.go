package bench

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/product"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// rivalPod does a kubelet's work for a pod of a rival. The rivals read their token and their volumes at fixed paths, so
// each pod gets a root directory of its own.
type rivalPod struct {
	*scenario.Scenario
	pod           *corev1.Pod
	program, root string
	signals       chan os.Signal
}

// mountScript gets the root directory and the program, and then a command to run.
const mountScript = `mount -o bind,ro "$1" "$0/${1##*/}"
mount -o bind,ro /proc "$0/proc"
mount -o bind,ro /sys "$0/sys"
shift
exec "$@"`

// newRivalPod creates the Pod and its root directory. The program has the name of the image.
func newRivalPod(b *testing.B, s *scenario.Scenario, namespace string, template corev1.PodTemplateSpec, host string) *rivalPod {
	program, _, _ := strings.Cut(filepath.Base(template.Spec.Containers[0].Image), ":")
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Name = program + "-" + host
	pod.Spec.NodeName = host
	pods := s.Core.CoreV1().Pods(namespace)
	pod, err := pods.Create(b.Context(), pod, metav1.CreateOptions{})
	must(b, err)
	pod.Status.Phase = corev1.PodRunning
	pod.Status.PodIP = s.HostAddress(b, host, true).String()
	pod, err = pods.UpdateStatus(b.Context(), pod, metav1.UpdateOptions{})
	must(b, err)
	root := filepath.Join(os.Getenv(cluster.Logs), "../state", pod.Name)
	p := &rivalPod{Scenario: s, pod: pod, program: program, root: root, signals: make(chan os.Signal)}
	p.writeFiles(b, "/", map[string]string{program: ""})
	p.writeFiles(b, "/proc", nil)
	p.writeFiles(b, "/sys", nil)
	p.writeToken(b)
	return p
}

func (p *rivalPod) writeFiles(b *testing.B, dir string, files map[string]string) {
	must(b, os.MkdirAll(filepath.Join(p.root, dir), 0o755))
	for name, text := range files {
		must(b, os.WriteFile(filepath.Join(p.root, dir, name), []byte(text), 0o600))
	}
}

func (p *rivalPod) writeToken(b *testing.B) {
	config, err := p.Kubeconfig()
	must(b, err)
	accounts := p.Core.CoreV1().ServiceAccounts(p.pod.Namespace)
	token, err := accounts.CreateToken(b.Context(), p.pod.Spec.ServiceAccountName, &authv1.TokenRequest{}, metav1.CreateOptions{})
	must(b, err)
	p.writeFiles(b, "/var/run/secrets/kubernetes.io/serviceaccount",
		map[string]string{"token": token.Status.Token, "ca.crt": string(config.CAData), "namespace": p.pod.Namespace})
}

// fillVolumes waits until each Secret of the pod has data.
func (p *rivalPod) fillVolumes(b *testing.B) {
	volumes := map[string]map[string]string{}
	for _, volume := range p.pod.Spec.Volumes {
		await(b, func() (err error) {
			volumes[volume.Name], err = p.readVolume(b.Context(), volume)
			return err
		})
	}
	for _, mount := range p.pod.Spec.Containers[0].VolumeMounts {
		p.writeFiles(b, mount.MountPath, volumes[mount.Name])
	}
}

func (p *rivalPod) readVolume(ctx context.Context, volume corev1.Volume) (map[string]string, error) {
	files := map[string]string{}
	switch {
	case volume.ConfigMap != nil:
		object, err := p.Core.CoreV1().ConfigMaps(p.pod.Namespace).Get(ctx, volume.ConfigMap.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) { // MetalLB's timers are optional
			return files, nil
		}
		return object.Data, err
	case volume.Secret != nil:
		secret, err := p.Core.CoreV1().Secrets(p.pod.Namespace).Get(ctx, volume.Secret.SecretName, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		if len(secret.Data) == 0 {
			return nil, fmt.Errorf("the Secret %s is empty", secret.Name)
		}
		for name, data := range secret.Data {
			files[name] = string(data)
		}
	}
	return files, nil
}

// apiServer returns the address that Fairlead's programs would use in this lab.
func (p *rivalPod) apiServer(b *testing.B) netip.AddrPort {
	members, err := p.ControlPlaneMembers(b.Context())
	must(b, err)
	if len(members) > 0 && p.pod.Spec.NodeName != topology.ControlPlane {
		return netip.AddrPortFrom(topology.Families{V4: true}.KubernetesService(), control.ServicePort)
	}
	config, err := p.Kubeconfig()
	must(b, err)
	server, err := netip.ParseAddrPort(strings.TrimPrefix(config.Host, "https://"))
	must(b, err)
	return server
}

// command returns the container's command line, with its variables and capabilities.
func (p *rivalPod) command(b *testing.B) []string {
	addresses := []netip.Addr{netip.MustParseAddr(p.pod.Status.PodIP)}
	instance := product.Instance{Name: p.pod.Name, Namespace: p.pod.Namespace, Node: p.pod.Spec.NodeName, HostIPs: addresses, PodIPs: addresses}
	process, err := product.New(p.program, corev1.PodTemplateSpec{Spec: p.pod.Spec}, instance, product.Files{Program: rivalFile})
	must(b, err)
	container := p.pod.Spec.Containers[0].DeepCopy()
	granted := container.SecurityContext.Capabilities
	granted.Add = append(granted.Add, "SYS_CHROOT")
	server := p.apiServer(b)
	return slices.Concat(
		[]string{"unshare", "--mount", "sh", "-ec", mountScript, p.root, rivalFile(p.program)},
		[]string{"env", fmt.Sprint("KUBERNETES_SERVICE_HOST=", server.Addr()), fmt.Sprint("KUBERNETES_SERVICE_PORT=", server.Port())},
		process.Env, product.Confine(container.SecurityContext), []string{"chroot", p.root, "/" + p.program}, container.Args,
	)
}

// start runs the program until the benchmark ends. It starts the program again after an exit or a boot.
func (p *rivalPod) start(b *testing.B) {
	ctx, command := b.Context(), p.command(b)
	log, err := os.Create(filepath.Join(os.Getenv(cluster.Logs), p.pod.Name+".log"))
	must(b, err)
	var running sync.WaitGroup
	running.Go(func() {
		defer log.Close()
		for ctx.Err() == nil {
			err := p.Exec(ctx, p.pod.Spec.NodeName, cluster.Stdio{Out: log, Err: log, Signals: p.signals}, command...)
			fmt.Fprintln(log, "The program has ended:", err)
			time.Sleep(time.Second)
		}
	})
	b.Cleanup(running.Wait)
}
