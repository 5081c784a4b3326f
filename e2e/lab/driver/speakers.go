package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/lab/product"
)

// A stopping speaker reads its Pod to learn why it stops. This file maintains these Pods, as the DaemonSet controller and a
// kubelet would. A deleted Pod stays terminating until the node's next speaker starts, because the speaker's token is bound to
// it, and tests also start speakers while the API server is down.

// speakerPodTimeout limits the requests for a speaker's Pod, so that a fault also works while the API server hangs.
const speakerPodTimeout = 20 * time.Second

// speakerOf returns the name of a node's speaker, which is also the name of its Pod.
func speakerOf(node string) string { return product.Speaker + "-" + node }

func (d *Driver) speakerKubeconfig(node string) string {
	return d.dir.file(speakerOf(node) + ".kubeconfig")
}

// createSpeakerPod creates the running Pod of a node's speaker, and a kubeconfig with the Pod's token. The API server reads the
// node's name from the token. The product's admission policies need that name.
func (d *Driver) createSpeakerPod(ctx context.Context, daemons *appsv1.DaemonSet, node string) error {
	template := daemons.Spec.Template.DeepCopy()
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Name, pod.Spec.NodeName = speakerOf(node), node
	pod.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(daemons, appsv1.SchemeGroupVersion.WithKind("DaemonSet"))}
	pods := d.kube.CoreV1().Pods(product.Namespace)
	pod, err := pods.Create(ctx, pod, metav1.CreateOptions{})
	if err != nil {
		return fmt.Errorf("create Pod %s: %w", speakerOf(node), err)
	}
	_, err = pods.Patch(ctx, pod.Name, types.MergePatchType, []byte(`{"status": {"phase": "Running"}}`), metav1.PatchOptions{}, "status")
	if err != nil {
		return fmt.Errorf("update status of Pod %s: %w", pod.Name, err)
	}
	return d.writeToken(ctx, d.speakerKubeconfig(node), pod.Spec.ServiceAccountName,
		&authv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID})
}

// stopSpeaker stops a speaker as an upgrade does: its Pod is deleted first. If a script has created a Pod of the DaemonSet on
// the node, the state of that Pod gives the reason instead.
func (d *Driver) stopSpeaker(ctx context.Context, n *node) error {
	return d.changePodAndStop(ctx, n, func(ctx context.Context) error {
		pods := d.kube.CoreV1().Pods(product.Namespace)
		list, err := pods.List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + n.name})
		if err != nil || slices.ContainsFunc(list.Items, isScriptedSpeakerPod) {
			return err
		}
		return pods.Delete(ctx, speakerOf(n.name), *metav1.NewDeleteOptions(int64(tokenLifetime.Seconds())))
	})
}

func isScriptedSpeakerPod(pod corev1.Pod) bool {
	owner := metav1.GetControllerOf(&pod)
	return owner != nil && owner.Name == product.Speaker && pod.Name != speakerOf(pod.Spec.NodeName)
}

// orphanSpeaker stops a speaker that cannot find its Pod, because the Pod does not belong to the DaemonSet.
func (d *Driver) orphanSpeaker(ctx context.Context, n *node) error {
	return d.changePodAndStop(ctx, n, func(ctx context.Context) error {
		_, err := d.kube.CoreV1().Pods(product.Namespace).Patch(ctx, speakerOf(n.name), types.MergePatchType,
			[]byte(`{"metadata": {"ownerReferences": null}}`), metav1.PatchOptions{})
		return err
	})
}

// changePodAndStop changes the Pod of a speaker if the API server allows that, and sends the speaker SIGTERM.
func (d *Driver) changePodAndStop(ctx context.Context, n *node, change func(context.Context) error) error {
	return onSpeaker(func(s *service) error {
		if d.hasAPI() {
			ctx, cancel := context.WithTimeout(ctx, speakerPodTimeout)
			defer cancel()
			n.needsSpeakerPod = true
			if err := change(ctx); err != nil && !apierrors.IsNotFound(err) {
				d.progress("the speaker of %s stops without a change of its Pod: %v", n.name, err)
			}
		}
		return s.terminate()
	})(ctx, n)
}

func (d *Driver) startSpeaker(ctx context.Context, n *node) error {
	return errors.Join(d.replaceSpeakerPod(ctx, n), onSpeaker((*service).run)(ctx, n))
}

// replaceSpeakerPod replaces the Pod of a speaker that has stopped. If the API server is down or slow, or rejects that, the next
// speaker runs with the old Pod.
func (d *Driver) replaceSpeakerPod(ctx context.Context, n *node) error {
	if !n.needsSpeakerPod || !d.hasAPI() || d.resumeStore != nil {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, speakerPodTimeout)
	defer cancel()
	daemons, err := d.kube.AppsV1().DaemonSets(product.Namespace).Get(limited, product.Speaker, metav1.GetOptions{})
	if err == nil {
		err = d.kube.CoreV1().Pods(product.Namespace).Delete(limited, speakerOf(n.name), *metav1.NewDeleteOptions(0))
		if err == nil || apierrors.IsNotFound(err) {
			n.needsSpeakerPod = false
			return d.createSpeakerPod(ctx, daemons, n.name)
		}
	}
	d.progress("the speaker of %s starts with its old Pod: %v", n.name, err)
	return nil
}

func (d *Driver) hasAPI() bool { return !d.noAPI && len(d.quorum()) > 0 }
