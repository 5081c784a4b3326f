package kube

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	clienttesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/generated/clientset/versioned/fake"
)

// answering starts a speaker that answers each query with its node name, followed by the query's text.
func answering(t *testing.T, client *fake.Clientset, node string) {
	topics := Topics{"Echo": Topic(func(_ context.Context, text string) (string, error) { return node + " " + text, nil })}
	go func() {
		if err := topics.Answer(t.Context(), &Clients{Fairlead: client}, node); err != nil {
			t.Error(err)
		}
	}()
	synctest.Wait()
}

func ask(t *testing.T, client *fake.Clientset, topic string, nodes ...string) (map[string]Reply[string], error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	return Ask[string](ctx, &Clients{Fairlead: client}, nodes, topic, "hello")
}

func TestEachSpeakerAnswersForItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewSimpleClientset()
		answering(t, client, "n1")
		answering(t, client, "n2")
		replies, err := ask(t, client, "Echo", "n1", "n2", "dead")
		if err != nil || replies["n1"] != (Reply[string]{Answer: "n1 hello"}) || replies["n2"].Answer != "n2 hello" ||
			!errors.Is(replies["dead"].Err, ErrNoAnswer) {
			t.Errorf("replies %v, error %v", replies, err)
		}
		if last := client.Actions()[len(client.Actions())-1]; last.GetVerb() != "delete-collection" {
			t.Errorf("the last request is %v, and does not delete the questions", last)
		}
		// Use a new client, because the fake implements neither DeleteCollection nor label selectors in watches.
		client = fake.NewSimpleClientset()
		answering(t, client, "n1")
		if replies, err := ask(t, client, "Newer", "n1"); err != nil || replies["n1"].Err == nil ||
			!strings.Contains(replies["n1"].Err.Error(), `"Newer"`) {
			t.Errorf("an unknown topic: replies %v, error %v", replies, err)
		}
	})
}

func TestAskWatchesAgainWhenItsAPIServerDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, died := fake.NewSimpleClientset(), &atomic.Bool{}
		answering(t, client, "n1")
		client.PrependWatchReactor("*", func(clienttesting.Action) (bool, watch.Interface, error) {
			return !died.Swap(true), watch.NewEmptyWatch(), nil
		})
		if replies, err := ask(t, client, "Echo", "n1"); err != nil || replies["n1"].Answer != "n1 hello" {
			t.Errorf("replies %v, error %v", replies, err)
		}
	})
}

func TestBothSidesWorkWithoutTheCRDOrThePermission(t *testing.T) {
	resource := v1alpha1.Resource("nodequeries")
	for want, refusal := range map[string]error{
		"Upgrade Fairlead": apierrors.NewNotFound(resource, ""),
		"fairlead-on-call": apierrors.NewForbidden(resource, "", errors.New("no")),
	} {
		synctest.Test(t, func(t *testing.T) {
			client, mended := fake.NewSimpleClientset(), &atomic.Bool{}
			client.PrependReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
				return !mended.Load(), nil, refusal
			})
			client.PrependWatchReactor("*", func(clienttesting.Action) (bool, watch.Interface, error) {
				return !mended.Load(), nil, refusal
			})
			answering(t, client, "n1")
			if _, err := ask(t, client, "Echo", "n1"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v, want %q", err, want)
			}
			mended.Store(true)
			time.Sleep(time.Minute)
			if replies, err := ask(t, client, "Echo", "n1"); err != nil || replies["n1"].Err != nil {
				t.Errorf("afterwards: replies %v, error %v", replies, err)
			}
		})
	}
}

func TestASpeakerRefusesFloodsAndWhatItCannotCarry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		topics := Topics{"Fill": Topic(func(_ context.Context, size int) ([]byte, error) {
			calls++
			noise := make([]byte, size)
			rand.Read(noise)
			return noise, nil
		})}
		for parameters, want := range map[string]string{"1000000": "700 KiB", "{": "cannot be read"} {
			status := topics.status(t.Context(), v1alpha1.NodeQuerySpec{Topic: "Fill", Parameters: parameters})
			if !strings.Contains(status.Refusal, want) || status.Answer != nil {
				t.Errorf("parameters %s: refusal %q, want %q", parameters, status.Refusal, want)
			}
		}
		time.Sleep(time.Minute)
		calls = 0
		for range 100 {
			topics.status(t.Context(), v1alpha1.NodeQuerySpec{Topic: "Fill"})
		}
		if calls != queriesInBurst {
			t.Errorf("%d of 100 questions at once were answered, want %d", calls, queriesInBurst)
		}
	})
}

func TestQueriesThatWereLeftBehindAreSwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		query := func(name string) *v1alpha1.NodeQuery {
			return &v1alpha1.NodeQuery{Name: name, UID: types.UID(name)}
		}
		client := fake.NewSimpleClientset(query("left"))
		go SweepQueries(t.Context(), &Clients{Fairlead: client})
		time.Sleep(sweepEvery - time.Second)
		queries := client.FairleadV1alpha1().NodeQueries()
		queries.Create(t.Context(), query("new"), metav1.CreateOptions{})
		time.Sleep(2 * time.Second)
		if list, err := queries.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 1 ||
			list.Items[0].Name != "new" {
			t.Errorf("left are %v, want the new one; error %v", list, err)
		}
	})
}
