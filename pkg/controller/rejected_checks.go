package controller

import (
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// rejectedFrontendsError is an error of the API server about invalid frontends, with the Services of these frontends.
type rejectedFrontendsError struct {
	error
	services []types.NamespacedName
}

func (e *rejectedFrontendsError) Unwrap() error { return e.error }

// withRejectedServices turns the error of writing a VIP into a rejectedFrontendsError, if the API server found the VIP
// invalid.
func withRejectedServices(err error, vip *v1alpha1.VIP) error {
	status, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || !apierrors.IsInvalid(err) || status.ErrStatus.Details == nil {
		return err
	}
	rejected := &rejectedFrontendsError{error: err}
	for _, cause := range status.ErrStatus.Details.Causes {
		var index uint
		if _, err := fmt.Sscanf(cause.Field, "spec.frontends[%d]", &index); err == nil && index < uint(len(vip.Spec.Frontends)) {
			rejected.services = append(rejected.services, serviceRefKey(vip.Spec.Frontends[index].Service))
		}
	}
	return rejected
}

// rejectedChecks has the API server's error for each Service on a mapped address whose health check it has rejected.
// The other Services on the address are not affected.
type rejectedChecks map[types.NamespacedName]error

// add adds the Services that an error blames, and reports whether any of them is new. One write may not find them all,
// because the API server skips its validation rules after an error in the schema.
func (r rejectedChecks) add(err error) (isNew bool) {
	if rejected, ok := errors.AsType[*rejectedFrontendsError](err); ok {
		for _, service := range rejected.services {
			if r[service] == nil {
				r[service], isNew = err, true
			}
		}
	}
	return isNew
}
