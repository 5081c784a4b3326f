package sysctl

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Survey returns a finding for each sysctl that Apply sets, and changes nothing.
func (s *Sysctls) Survey() []Finding {
	wanted := s.requiredSettings()
	if _, err := s.read(forwarding6.path); err == nil && s.isNeeded(forwarding6) {
		wanted = append(wanted, forwarding6)
	}
	findings := make([]Finding, 0, len(wanted))
	for _, setting := range wanted {
		findings = append(findings, s.checkSetting(setting))
	}
	return findings
}

func (s *Sysctls) checkSetting(want setting) Finding {
	name := sysctlName(want.path)
	finding := Finding{
		What: "sysctl " + name, State: OK, Why: want.reason,
		Remedy: fmt.Sprintf("run sysctl -w %s=%s", name, want.value),
	}

	current, err := s.read(want.path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && want.missingFileCause != "":
		finding.State = AtStart
		finding.Detail = "the kernel module is not loaded yet"
	case err != nil:
		finding.State = NeedsYou
		finding.Detail = err.Error()
	case current == want.value:
	case !s.isWritable(want):
		finding.State = NeedsYou
		finding.Detail = fmt.Sprintf("the value is %s, and this process cannot write it", current)
	// Both 0 and 1 are correct for expire_nodest_conn, because KeepConnections switches between them.
	case want == expireConnections && s.Side == "":
	default:
		finding.State = AtStart
		finding.Detail = fmt.Sprintf("the value is %s, and Fairlead will set it to %s", current, want.value)
	}
	return finding
}

func (s *Sysctls) isWritable(want setting) bool {
	return unix.Access(s.filePath(want.path), unix.W_OK) == nil
}
