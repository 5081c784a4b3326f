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
	// newWordingByService has, for each Service with a legacy message, the first message that this process would have written
	// instead. A different message later means that the content has changed.
	newWordingByService sync.Map
}

// keepIfOnlyReworded copies a legacy message from stored to wanted, as long as the addresses and notes of the Service
// do not change. Both conditions may be nil.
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
