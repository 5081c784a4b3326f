package controller

import "k8s.io/apimachinery/pkg/types"

// namespaceRoundRobinQueue is a queue that pops one item from each namespace in rotation. Otherwise a tenant with
// thousands of changed Services would delay the Services of all others. A namespaceRoundRobinQueue implements
// workqueue.Queue.
type namespaceRoundRobinQueue struct {
	itemsByNamespace map[string][]types.NamespacedName
	// namespaceOrder lists the namespaces that have items, in the order in which Pop serves them.
	namespaceOrder []string
	itemCount      int
}

func newNamespaceRoundRobinQueue() *namespaceRoundRobinQueue {
	return &namespaceRoundRobinQueue{itemsByNamespace: map[string][]types.NamespacedName{}}
}

// Touch implements workqueue.Queue. Adding an item again does not change its position.
func (q *namespaceRoundRobinQueue) Touch(types.NamespacedName) {}

// Len implements workqueue.Queue.
func (q *namespaceRoundRobinQueue) Len() int { return q.itemCount }

// Push implements workqueue.Queue.
func (q *namespaceRoundRobinQueue) Push(item types.NamespacedName) {
	if len(q.itemsByNamespace[item.Namespace]) == 0 {
		q.namespaceOrder = append(q.namespaceOrder, item.Namespace)
	}
	q.itemsByNamespace[item.Namespace] = append(q.itemsByNamespace[item.Namespace], item)
	q.itemCount++
}

// Pop implements workqueue.Queue.
func (q *namespaceRoundRobinQueue) Pop() types.NamespacedName {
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
	q.itemCount--
	return item
}
