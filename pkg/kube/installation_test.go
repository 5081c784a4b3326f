package kube

import (
	"context"
	"errors"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

const speakersNamespace = "fairlead-system"

// watchInstallation runs Watch until the test ends.
func watchInstallation(t *testing.T, client *fake.Clientset) *Installation {
	t.Helper()
	installation := &Installation{}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- installation.Watch(ctx, client, speakersNamespace) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return installation
}

func (i *Installation) want(t *testing.T, removed bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); i.Removed() != removed; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("Removed() stays %t", !removed)
		}
	}
}

func objects() (*appsv1.DaemonSet, *corev1.Namespace) {
	return &appsv1.DaemonSet{Namespace: speakersNamespace, Name: SpeakerDaemonSet},
		&corev1.Namespace{Name: speakersNamespace}
}

func TestUninstallationIsDetected(t *testing.T) {
	daemonSet, namespace := objects()
	client := fake.NewSimpleClientset(daemonSet, namespace)
	installation := watchInstallation(t, client)
	for {
		installation.mu.Lock()
		known := len(installation.deleted) == 2
		installation.mu.Unlock()
		if known {
			break
		}
		time.Sleep(5 * time.Millisecond)
	}
	installation.want(t, false)

	daemonSets := client.AppsV1().DaemonSets(speakersNamespace)
	if err := daemonSets.Delete(t.Context(), SpeakerDaemonSet, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	installation.want(t, true)
	if _, err := daemonSets.Create(t.Context(), daemonSet, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	installation.want(t, false)

	now := metav1.Now()
	namespace.DeletionTimestamp = &now
	if _, err := client.CoreV1().Namespaces().Update(t.Context(), namespace, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	installation.want(t, true)
}

// If an outage counted as an uninstallation, all speakers would remove their VIPs.
func TestAPIServerOutageIsNoUninstallation(t *testing.T) {
	client := fake.NewSimpleClientset()
	asked := make(chan struct{}, 100)
	client.PrependReactor("list", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
		asked <- struct{}{}
		return true, nil, errors.New("the API server does not answer")
	})
	installation := watchInstallation(t, client)
	<-asked
	<-asked
	installation.want(t, false)
}
