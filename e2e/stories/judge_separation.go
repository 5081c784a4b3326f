package stories

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// separationTime is how long a Service stays on an address that it may no longer share.
const separationTime = 30 * second

// followSeparation counts the announced move from a shared address as an edit. Until then the Service must be served.
func (j *judge) followSeparation(name string) {
	announcesMove := func(c metav1.Condition) bool { return strings.Contains(c.Message, "unless the Services agree") }
	switch stored := j.stored[name]; {
	case stored == nil || !slices.ContainsFunc(stored.Status.Conditions, announcesMove):
		delete(j.separatesAt, name)
	case j.separatesAt[name] == 0:
		j.separatesAt[name] = j.now + separationTime
	case j.now+second+j.slack >= j.separatesAt[name]: // the judge has seen the condition a little late
		j.objectChanged(name, j.objects[name], j.objects[name])
	}
}
