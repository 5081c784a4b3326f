package collect

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

// Why explains each VIP that arg refers to. FindVIPs describes the forms of arg.
func (r *Reader) Why(ctx context.Context, arg string) ([]explain.Answer, error) {
	facts, err := r.Facts(ctx)
	if err != nil {
		return nil, err
	}
	names, serviceName, err := r.FindVIPs(ctx, facts, arg)
	if err != nil {
		return nil, err
	}

	service := r.readService(ctx, &facts, serviceName)
	recordUnread(&facts, r.readPools(ctx, &facts), "The conditions of the pool are not shown")
	r.readEvents(ctx, &facts, names)
	r.readControllerFlags(ctx, &facts)

	cluster := explain.New(facts)
	var answers []explain.Answer
	for _, name := range names {
		answers = append(answers, cluster.ExplainFor(cluster.VIP(name), service))
	}
	return answers, nil
}

// WhyAll explains each VIP that has a Service, and each Service that is waiting for a VIP. It reads no events, which would
// cost a request for each VIP.
func (r *Reader) WhyAll(ctx context.Context) (explain.Answers, error) {
	// List Services before VIPs. Otherwise a Service that is created between the two requests would seem to have no
	// VIP.
	services, errServices := r.Clients.Core.CoreV1().Services(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	facts, err := r.Facts(ctx)
	if err != nil {
		return explain.Answers{}, err
	}
	recordUnread(&facts, errServices, "Services without a VIP are not shown")
	recordUnread(&facts, r.readPools(ctx, &facts), "The conditions of the pool are not shown")

	cluster := explain.New(facts)
	answers := explain.Answers{VIPs: []explain.Answer{}}
	for _, vip := range facts.VIPs {
		if len(vip.Spec.Frontends) > 0 {
			answers.VIPs = append(answers.VIPs, cluster.ExplainFor(vip, nil))
		}
	}

	if errServices == nil {
		s := statusReader{Reader: r, installation: explain.Installation{Namespace: r.SystemNamespace, Services: services.Items}}
		s.readDeployments(ctx)
		s.readLeader(ctx)
		answers.Pending = explain.PendingServices(facts, s.installation)
	} else if len(answers.VIPs) == 0 {
		// A failure to list Services is normally shown in the answer for each VIP. There are no VIPs here, so return
		// the error, or the user would never see it.
		return answers, fmt.Errorf("read Services: %w", errServices)
	}
	return answers, nil
}

// readService reads a Service, or returns nil for an empty name. If the request fails, it records the error and returns
// a Service that has only its name.
func (r *Reader) readService(ctx context.Context, facts *explain.Facts, name types.NamespacedName) *corev1.Service {
	if name.Name == "" {
		return nil
	}
	service, err := r.Clients.Core.CoreV1().Services(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{})
	if err != nil {
		recordUnread(facts, err, "Target ports are not shown")
		return &corev1.Service{Namespace: name.Namespace, Name: name.Name}
	}
	return service
}

// readControllerFlags reads the flags that decide where a Service requests its address. Only a remedy depends on them, so
// the defaults are assumed if the user may not read the Deployment.
func (r *Reader) readControllerFlags(ctx context.Context, facts *explain.Facts) {
	s := statusReader{Reader: r}
	s.readDeployments(ctx)
	facts.NoForeignAnnotations = s.installation.IgnoresForeignAnnotations()
}
