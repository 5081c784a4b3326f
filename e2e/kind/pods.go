package kind

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/serve"
)

// Image is the environment variable with the image of the pods. Nodes must have the program `lab`
// at program.
const Image = "FAIRLEAD_KIND_IMAGE"

const program = "/usr/local/bin/lab"

// readyGate is a condition of each pod. SetPodReady changes the condition, and the kubelet then
// changes the Ready condition.
const readyGate corev1.PodConditionType = "fairlead.dev/e2e"

// terminationGrace is longer than any test, in seconds. Only DeletePod ends a pod.
const terminationGrace = 3600

const (
	podTimeout  = 3 * time.Minute
	podInterval = 100 * time.Millisecond
)

// AddPod creates a pod and waits until the pod is ready.
func (c *Cluster) AddPod(ctx context.Context, pod cluster.Pod) (cluster.Pod, error) {
	if pod.Namespace == "" {
		pod.Namespace = metav1.NamespaceDefault
	}
	listens, err := serve.ParseListens(pod.Listen)
	if err != nil {
		return pod, err
	}
	object := newPod(pod, listens)
	ctx, cancel := context.WithTimeout(ctx, podTimeout)
	defer cancel()
	// A new namespace has no service account at first.
	err = wait.PollUntilContextCancel(ctx, podInterval, true,
		func(ctx context.Context) (bool, error) {
			_, err := c.core.CoreV1().Pods(pod.Namespace).Create(ctx, object,
				metav1.CreateOptions{})
			return !apierrors.IsForbidden(err), err
		})
	if err != nil && !apierrors.IsForbidden(err) {
		return pod, fmt.Errorf("create pod %s: %w", pod.Name, err)
	}
	c.mu.Lock()
	c.pods = append(c.pods, pod)
	c.mu.Unlock()
	if err := c.SetPodReady(ctx, pod.Name, true); err != nil {
		return pod, err
	}
	found, err := c.core.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
	if err != nil {
		return pod, fmt.Errorf("read pod %s: %w", pod.Name, err)
	}
	for _, item := range found.Status.PodIPs {
		addr, err := netip.ParseAddr(item.IP)
		if err != nil {
			return pod, fmt.Errorf("address of pod %s: %w", pod.Name, err)
		}
		pod.Addresses = append(pod.Addresses, addr)
	}
	return c.change(pod.Name, func(known *cluster.Pod) { known.Addresses = pod.Addresses })
}

func newPod(pod cluster.Pod, listens []serve.Listen) *corev1.Pod {
	container := corev1.Container{
		Name: "server", Image: os.Getenv(Image),
		Command: []string{program, "serve", "--name", pod.Name},
		VolumeMounts: []corev1.VolumeMount{{
			Name: "program", MountPath: program, ReadOnly: true,
		}},
		// Without the pause the kubelet would end the server at the start of the termination.
		Lifecycle: &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{
			Sleep: &corev1.SleepAction{Seconds: terminationGrace},
		}},
	}
	for i, listen := range listens {
		container.Command = append(container.Command, "--listen", pod.Listen[i])
		container.Ports = append(container.Ports, corev1.ContainerPort{
			Name: fmt.Sprintf("%s-%d", listen.Protocol, listen.Port), ContainerPort: int32(listen.Port),
			Protocol: corev1.Protocol(listen.Transport()),
		})
	}
	return &corev1.Pod{
		Name: pod.Name, Namespace: pod.Namespace, Labels: pod.Labels,
		Spec: corev1.PodSpec{
			NodeName: pod.Node, AutomountServiceAccountToken: new(bool),
			Containers:                    []corev1.Container{container},
			ReadinessGates:                []corev1.PodReadinessGate{{ConditionType: readyGate}},
			TerminationGracePeriodSeconds: new(int64(terminationGrace)),
			Tolerations:                   []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
			Volumes: []corev1.Volume{{Name: "program",
				HostPath: &corev1.HostPathVolumeSource{Path: program}}},
		},
	}
}

// Pods lists the pods from AddPod.
func (c *Cluster) Pods(context.Context) ([]cluster.Pod, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pods), nil
}

func (c *Cluster) isPod(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.pods, func(pod cluster.Pod) bool { return pod.Name == name })
}

// change changes the record of a pod, and returns the pod.
func (c *Cluster) change(name string, change func(*cluster.Pod)) (cluster.Pod, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.pods {
		if c.pods[i].Name == name {
			change(&c.pods[i])
			return c.pods[i], nil
		}
	}
	return cluster.Pod{}, fmt.Errorf("no pod is named %s", name)
}

// SetPodReady sets the condition readyGate, and waits until the kubelet has changed the Ready
// condition.
func (c *Cluster) SetPodReady(ctx context.Context, name string, ready bool) error {
	pod, err := c.change(name, func(pod *cluster.Pod) { pod.Ready = ready })
	if err != nil {
		return err
	}
	status := corev1.ConditionFalse
	if ready {
		status = corev1.ConditionTrue
	}
	patch, err := json.Marshal(map[string]any{"status": map[string]any{
		"conditions": []corev1.PodCondition{{Type: readyGate, Status: status}},
	}})
	if err != nil {
		return err
	}
	pods := c.core.CoreV1().Pods(pod.Namespace)
	if _, err := pods.Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{},
		"status"); err != nil {
		return fmt.Errorf("change pod %s: %w", name, err)
	}
	return c.awaitPod(ctx, pod, func(found *corev1.Pod) bool {
		return found != nil && slices.ContainsFunc(found.Status.Conditions,
			func(condition corev1.PodCondition) bool {
				return condition.Type == corev1.PodReady && condition.Status == status
			})
	})
}

// awaitPod waits until a pod is as wanted. A deleted pod is nil.
func (c *Cluster) awaitPod(
	ctx context.Context, pod cluster.Pod, wanted func(*corev1.Pod) bool,
) error {
	err := wait.PollUntilContextTimeout(ctx, podInterval, podTimeout, true,
		func(ctx context.Context) (bool, error) {
			found, err := c.core.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return wanted(nil), nil
			}
			return err == nil && wanted(found), nil
		})
	if err != nil {
		return fmt.Errorf("wait for pod %s: %w", pod.Name, err)
	}
	return nil
}

// TerminatePod deletes a pod. The server runs until DeletePod.
func (c *Cluster) TerminatePod(ctx context.Context, name string) error {
	return c.delete(ctx, name, terminationGrace)
}

// DeletePod kills the server of a pod, and waits until the pod is gone. A kubelet would not end the
// pause of a pod that terminates already.
func (c *Cluster) DeletePod(ctx context.Context, name string) error {
	if err := c.delete(ctx, name, 0); err != nil {
		return err
	}
	servers, err := processes(func(p process) bool { return p.serves(name) })
	if err != nil {
		return err
	}
	for _, server := range servers {
		if err := syscall.Kill(server.pid, kill); err != nil && err != syscall.ESRCH {
			return fmt.Errorf("end the server of pod %s: %w", name, err)
		}
	}
	pod, err := c.change(name, func(*cluster.Pod) {})
	if err != nil {
		return err
	}
	if err := c.awaitPod(ctx, pod, func(found *corev1.Pod) bool { return found == nil }); err !=
		nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pods = slices.DeleteFunc(c.pods, func(pod cluster.Pod) bool { return pod.Name == name })
	return nil
}

func (c *Cluster) delete(ctx context.Context, name string, grace int64) error {
	pod, err := c.change(name, func(*cluster.Pod) {})
	if err != nil {
		return err
	}
	err = c.core.CoreV1().Pods(pod.Namespace).Delete(ctx, name,
		metav1.DeleteOptions{GracePeriodSeconds: &grace})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete pod %s: %w", name, err)
	}
	return nil
}
