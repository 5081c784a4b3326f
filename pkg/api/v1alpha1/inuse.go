package v1alpha1

import "slices"

// InUse reports whether clients need the VIP: it has a frontend, or opens its ports to the holder. A freed
// address and a mere reservation are not in use.
func (s *VIPSpec) InUse() bool {
	return s.FreedAt == nil &&
		(len(s.Frontends) > 0 || slices.ContainsFunc(s.Owners, func(o Owner) bool { return o.OpenPorts }))
}
