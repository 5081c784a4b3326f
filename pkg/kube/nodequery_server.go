package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/generated/informers/externalversions"
)

const (
	// queriesPerSecond and queriesInBurst are the speaker's rate limit for the NodeQueries of each topic.
	queriesPerSecond = 2
	queriesInBurst   = 10
	// answerTimeout limits computing an answer and, separately, writing it to the NodeQuery.
	answerTimeout = 5 * time.Second
	// maxParallelAnswers is how many NodeQueries a speaker processes concurrently. Further queries wait.
	maxParallelAnswers = 8
)

// Handler answers the NodeQueries of one topic.
type Handler struct {
	answer func(ctx context.Context, parameters string) (any, error)
	limit  *rate.Limiter
}

// Topic returns a Handler that decodes a query's parameters and calls answer, which must be safe for concurrent use.
func Topic[P, A any](answer func(context.Context, P) (A, error)) Handler {
	return Handler{
		limit: rate.NewLimiter(queriesPerSecond, queriesInBurst),
		answer: func(ctx context.Context, text string) (any, error) {
			var parameters P
			if err := json.Unmarshal([]byte(cmp.Or(text, "null")), &parameters); err != nil {
				return nil, fmt.Errorf("spec.parameters cannot be read: %w", err)
			}
			return answer(ctx, parameters)
		},
	}
}

// Topics are the Handlers of a speaker, by the name of the topic.
type Topics map[string]Handler

// Answer answers the NodeQueries for a node until the context ends. While the CRD or the RBAC permission is missing,
// Answer waits for it.
func (t Topics) Answer(ctx context.Context, clients *Clients, node string) error {
	factory := externalversions.NewSharedInformerFactoryWithOptions(clients.Fairlead, 0,
		externalversions.WithTransform(StripManagedFields),
		externalversions.WithTweakListOptions(func(options *metav1.ListOptions) {
			options.LabelSelector = v1alpha1.LabelQueryNode + "=" + nodeLabel(node)
		}))
	informer := factory.Fairlead().V1alpha1().NodeQueries().TypedInformer()

	var logged sync.Once
	if err := informer.SetWatchErrorHandler(func(_ *cache.Reflector, err error) {
		if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
			logged.Do(func() {
				klog.FromContext(ctx).Info("Cannot watch NodeQueries, so kubectl fairlead cannot query this node. Apply the "+
					"manifests of this release", "err", err)
			})
		}
	}); err != nil {
		return fmt.Errorf("watch NodeQueries: %w", err)
	}

	var work sync.WaitGroup
	slots := make(chan struct{}, maxParallelAnswers)
	if _, err := informer.AddTypedEventHandler(cache.TypedResourceEventHandlerFuncs[*v1alpha1.NodeQuery]{AddFunc: func(query *v1alpha1.NodeQuery) {
		if query.Spec.Node != node || isAnswered(query) {
			return
		}
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			// Skip a query that its client has deleted while it was waiting for a slot.
			if _, wanted, _ := informer.GetStore().Get(query); wanted {
				writeAnswer(ctx, clients, query, t.status(ctx, query.Spec))
			}
		})
	}}); err != nil {
		return fmt.Errorf("watch NodeQueries: %w", err)
	}

	factory.StartWithContext(ctx)
	<-ctx.Done()
	factory.Shutdown()
	work.Wait()
	return nil
}

// status returns the status for a NodeQuery: the answer, or the reason why the query was rejected or failed.
func (t Topics) status(ctx context.Context, question v1alpha1.NodeQuerySpec) (status v1alpha1.NodeQueryStatus) {
	handler, known := t[question.Topic]
	if !known {
		status.Refusal = fmt.Sprintf("this speaker version does not support the query %q. Upgrade the speakers", question.Topic)
		return status
	}
	if !handler.limit.Allow() {
		status.Refusal = fmt.Sprintf("the speaker accepts at most %d queries of this kind per second. Try again in a moment", queriesPerSecond)
		return status
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	answer, err := handler.answer(ctx, question.Parameters)
	if err == nil {
		status.Answer, err = packAnswer(answer)
	}
	if err != nil {
		status.Refusal = fmt.Sprintf("%.1000s", err)
	}
	return status
}

func writeAnswer(ctx context.Context, clients *Clients, query *v1alpha1.NodeQuery, status v1alpha1.NodeQueryStatus) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	patch, err := json.Marshal(map[string]any{"status": status})
	if err == nil {
		_, err = clients.Fairlead.FairleadV1alpha1().NodeQueries().Patch(ctx, query.Name, types.MergePatchType, patch,
			metav1.PatchOptions{}, "status")
	}
	if err != nil && !apierrors.IsNotFound(err) {
		klog.FromContext(ctx).Error(err, "Cannot write the answer to a NodeQuery", "query", query.Name)
	}
}
