package controller

import (
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// legacyMessages keeps an upgrade from rewriting the status of every healthy Service only to change the wording of its
// Allocated condition. It recognizes the message format of older releases, in which notes follow a "; ".
type legacyMessages struct {
	// newWordingByService holds, for each Service whose condition has the old wording, the first message that this
	// process computed in the new wording. If a later message differs from it, the content has changed, and the
	// condition must be rewritten.
	newWordingByService sync.Map
}

// keepIfOnlyReworded avoids a status write that would only change the wording. If the stored condition has a message in
// the old format with the same content, that message is copied to the wanted condition. Both conditions may be nil.
func (r *legacyMessages) keepIfOnlyReworded(service types.NamespacedName, stored, wanted *metav1.Condition) {
	if stored == nil || wanted == nil || stored.Reason != ReasonAllocated || wanted.Reason != ReasonAllocated {
		r.forget(service)
		return
	}
	addresses, _, hasNotes := strings.Cut(stored.Message, "; ")
	if !hasNotes || strings.Contains(addresses, ". ") || !strings.HasPrefix(wanted.Message, addresses+". ") {
		r.forget(service)
		return
	}
	if first, _ := r.newWordingByService.LoadOrStore(service, wanted.Message); first == wanted.Message {
		wanted.Message = stored.Message
	}
}

func (r *legacyMessages) forget(service types.NamespacedName) { r.newWordingByService.Delete(service) }
