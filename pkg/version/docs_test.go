package version

import "testing"

func TestOnlyAReleaseLinksToItsManual(t *testing.T) {
	const page = "docs/tasks/bgp.md#limits"
	for version, want := range map[string]string{
		"v0.1.0":                             repository + "/blob/v0.1.0/" + page,
		"v0.2.0-rc.1":                        repository + "/blob/v0.2.0-rc.1/" + page,
		"v0.1.0-dev.1400.g6adc55a":           page,
		"v0.0.0-20260102030405-6adc55a00000": page,
		"(devel)":                            page,
	} {
		if got := linkDocs("see "+page, version); got != "see "+want {
			t.Errorf("%s prints %q, want %q", version, got, "see "+want)
		}
	}
}
