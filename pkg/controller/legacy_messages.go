package controller

import (
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// legacyMessages keeps an upgrade from writing the status of a sound Service only to reword its notes. Releases up to commit
// 52cfa14e wrote notes after "; ".
type legacyMessages struct {
	// newWording has, by Service, what this process would have written in the place of the released message.
	newWording sync.Map
}

// keepIfOnlyReworded gives a condition the released message that the Service has, until the addresses or the notes change. Both conditions
// may be nil.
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
	if first, _ := r.newWording.LoadOrStore(service, wanted.Message); first == wanted.Message {
		wanted.Message = stored.Message
	}
}

func (r *legacyMessages) forget(service types.NamespacedName) { r.newWording.Delete(service) }
