package controller

import (
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// legacyMessageKeeper keeps an upgrade from rewriting the status of every healthy Service only to change the
// wording of its Allocated condition. It recognizes the message format of older releases, in which notes follow a "; ".
type legacyMessageKeeper struct {
	// firstNewStyleMessageByService holds, for each Service whose condition has the old wording, the first message that this
	// process computed in the new wording. If a later message differs from it, the content has changed, and the
	// condition must be rewritten.
	firstNewStyleMessageByService sync.Map
}

// keepStoredMessageIfOnlyReworded avoids a status write that would only change the wording. If `stored` has a message
// in the format of older releases with the same content as `wanted`, the method copies that message to `wanted`. Both
// conditions may be nil.
func (r *legacyMessageKeeper) keepStoredMessageIfOnlyReworded(
	service types.NamespacedName, stored, wanted *metav1.Condition,
) {
	if stored == nil || wanted == nil || stored.Reason != ReasonAllocated || wanted.Reason != ReasonAllocated {
		r.forget(service)
		return
	}
	addresses, _, hasNotes := strings.Cut(stored.Message, "; ")
	if !hasNotes || strings.Contains(addresses, ". ") || !strings.HasPrefix(wanted.Message, addresses+". ") {
		r.forget(service)
		return
	}
	if first, _ := r.firstNewStyleMessageByService.LoadOrStore(service, wanted.Message); first == wanted.Message {
		wanted.Message = stored.Message
	}
}

func (r *legacyMessageKeeper) forget(service types.NamespacedName) {
	r.firstNewStyleMessageByService.Delete(service)
}
