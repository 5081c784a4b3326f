package controller

import "k8s.io/apimachinery/pkg/types"

// fairQueue is a queue in which namespaces take turns. Otherwise a tenant with thousands of changed
// Services would delay the Services of all others. A fairQueue implements workqueue.Queue.
type fairQueue struct {
	itemsByNamespace map[string][]types.NamespacedName
	// namespaceOrder lists the namespaces that have items, in the order in which Pop serves them.
	namespaceOrder []string
	count          int
}

func newFairQueue() *fairQueue {
	return &fairQueue{itemsByNamespace: map[string][]types.NamespacedName{}}
}

// Touch implements workqueue.Queue. Adding an item again does not change its position.
func (q *fairQueue) Touch(types.NamespacedName) {}

// Len implements workqueue.Queue.
func (q *fairQueue) Len() int { return q.count }

// Push implements workqueue.Queue.
func (q *fairQueue) Push(item types.NamespacedName) {
	if len(q.itemsByNamespace[item.Namespace]) == 0 {
		q.namespaceOrder = append(q.namespaceOrder, item.Namespace)
	}
	q.itemsByNamespace[item.Namespace] = append(q.itemsByNamespace[item.Namespace], item)
	q.count++
}

// Pop implements workqueue.Queue.
func (q *fairQueue) Pop() types.NamespacedName {
	namespace := q.namespaceOrder[0]
	item := q.itemsByNamespace[namespace][0]
	rest := q.itemsByNamespace[namespace][1:]
	q.namespaceOrder = q.namespaceOrder[1:]
	if len(rest) > 0 {
		q.itemsByNamespace[namespace] = rest
		q.namespaceOrder = append(q.namespaceOrder, namespace)
	} else {
		delete(q.itemsByNamespace, namespace)
	}
	q.count--
	return item
}
