package inlab

import (
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// removeLateJoiners takes the machines that join later out of the cluster, because a lab cannot grow.
func (s *stage) removeLateJoiners() {
	for _, name := range s.story.Machines()[s.story.Site.Nodes:] {
		node, err := s.lab.Core.CoreV1().Nodes().Get(s.ctx, name, metav1.GetOptions{})
		must(s.t, err)
		node.ResourceVersion, node.UID = "", ""
		s.nodesToJoin[name] = node
		s.fault(cluster.PowerOff, name)
		must(s.t, s.Remove(name))
	}
}

func (s *stage) Join(name string) error {
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	_, err := s.lab.Core.CoreV1().Nodes().Create(ctx, s.nodesToJoin[name], metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	s.fault(cluster.Heal, name)
	s.serveOn(name)
	s.members = append(s.members, name)
	return nil
}

func (s *stage) Remove(name string) error {
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	err := s.lab.Core.CoreV1().Nodes().Delete(ctx, name, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	s.members = slices.DeleteFunc(s.members, func(member string) bool { return member == name })
	return nil
}
