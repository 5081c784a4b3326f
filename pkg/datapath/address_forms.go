package datapath

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// addressFormState records the forms that the VIPs of this node should have: see model.AddressForms.
type addressFormState struct {
	wanted model.AddressForms
	// isPending is true while VIPs that the node already had may still have their earlier form.
	isPending bool
}

// chooseAddressForms decides in which form the VIPs are added to the node.
func (s *applyStep) chooseAddressForms() {
	if !s.holdersKnown {
		return
	}

	forms := model.AddressForms{Unlisted: s.want.UnlistsVIPs}
	for _, vip := range s.want.VIPs {
		if vip.StaysUnbound() {
			forms.Unbound = append(forms.Unbound, vip.Addr)
		}
	}
	if forms.Unlisted {
		forms.LooseARP = slices.DeleteFunc(interfacesOf(s.want.Bindings), func(name string) bool { return !s.kernel.Sysctls.HasLooseARP(name) })
	}

	state := &s.addressForms
	hasChanged := !forms.Equal(state.wanted)
	state.wanted = forms
	state.isPending = state.isPending || hasChanged
	if hasChanged || s.cacheValidity[LayerAddresses] != cacheValid {
		changed, err := s.kernel.Addresses.SetForms(forms)
		s.recordAddressWrites(changed, err)
	}

	if len(forms.Unbound) > 0 && (hasChanged || !s.bindingsUnchanged) {
		changed, err := s.kernel.Sysctls.ConfigureProxyARP(interfacesOf(s.want.Bindings))
		s.recordAddressWrites(len(changed), err)
	}
}

// applyAddressForms gives the VIPs that the node already had their new forms, without waiting for the next Refresh.
func (s *applyStep) applyAddressForms() {
	if s.want.UnlistsVIPs {
		s.chooseAddressForms() // BGP or DSR may just have set arp_ignore
	}

	if s.addressForms.isPending {
		s.addressForms.isPending = false
		s.mu.Lock()
		s.routedRefreshedAt = time.Time{}
		s.mu.Unlock()
		_, _, err := s.Refresh() // what it changes is no repair
		s.recordAddressWrites(0, err)
	}

	if s.want.UnlistsVIPs && s.holdersKnown {
		s.outcome.ListedVIP = s.kernel.Addresses.ListedVIP(s.outcome.Bound)
	}
}

func (s *applyStep) recordAddressWrites(count int, err error) {
	s.outcome.Writes += count
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
		s.Invalidate(LayerAddresses)
	}
}

func interfacesOf(bindings []model.Binding) []string {
	return model.Distinct(model.Map(bindings, func(b model.Binding) string { return b.Interface }))
}
