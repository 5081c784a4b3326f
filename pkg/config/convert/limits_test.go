package convert

import (
	"fmt"
	"strings"
	"testing"
)

// hugePool returns an IPAddressPool with the given number of entries in each list.
func hugePool(addresses, namespaces int) string {
	var b strings.Builder
	b.WriteString("apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\nmetadata: {name: " +
		"huge}\nspec:\n  addresses:\n")
	for i := range addresses {
		fmt.Fprintf(&b, "  - 10.%d.%d.0/25\n", i/256, i%256)
	}
	b.WriteString("  - 192.0.2.0/28\n  serviceAllocation:\n    namespaces: [default]\n")
	if namespaces > 0 {
		b.WriteString("    namespaceSelectors:\n")
	}
	for i := range namespaces {
		fmt.Fprintf(&b, "    - matchLabels: {team: t%d}\n", i)
	}
	return b.String()
}

func TestLongListsAreNotCutShort(t *testing.T) {
	for _, tc := range []struct {
		name, input string
		pools       int
		says        string
	}{
		{"lists at the limit of a pool", hugePool(255, 16), 1, ""},
		{
			"too many ranges", hugePool(256, 0), 0,
			"has 257 address ranges, but the limit for a VIPPool is 256",
		},
		{
			"too many selectors", hugePool(0, 17), 0,
			"has 17 namespace selectors, but the limit for a VIPPool is 16",
		},
		{
			"adjacent ranges are merged below the limit",
			strings.ReplaceAll(hugePool(400, 0), ".0/25", ".0/24"), 1, "",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			result, err := Convert(Input{"the test", []byte(tc.input)})
			if err != nil {
				t.Fatal(err)
			}
			if len(result.Pools) != tc.pools {
				t.Errorf("%d pools", len(result.Pools))
			}
			notes := fmt.Sprint(result.Notes)
			if tc.says == "" && len(result.Notes) > 0 || !strings.Contains(notes, tc.says) {
				t.Errorf("%s, want %q", notes, tc.says)
			}
			checkAcceptable(t, result)
		})
	}
}

func TestConvertCombinesItsInputs(t *testing.T) {
	pools := "{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan}, spec: " +
		"{addresses: [192.0.2.0/28]}}"
	advertisements := "{apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: " +
		"l2}, spec: {interfaces: [eth1]}}"
	result, err := Convert(Input{"one", []byte(advertisements)}, Input{"two", []byte(pools)})
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Pools) != 1 || len(result.Pools[0].Spec.Interfaces) != 1 ||
		len(result.Notes) > 0 {
		t.Errorf("%+v", result)
	}
}

func TestNoteIsOnePrintableLine(t *testing.T) {
	note := Note{
		"Pool/a\nb\x1b[2J", "spec.x", "v\n" + strings.Repeat("ä", 100), "is odd", "change it",
	}
	want := `Pool/a�b�[2J: spec.x "v\n` + strings.Repeat("ä", 78) + `…" is odd. Change it.`
	if note.String() != want {
		t.Errorf("%s, want %s", note, want)
	}
}

// TestInputMayBeUTF16 converts what kubectl writes to a file in PowerShell.
func TestInputMayBeUTF16(t *testing.T) {
	text := "\uFEFF{apiVersion: v1, kind: ConfigMap, metadata: {name: vips}, data: {10.4.0.50: a/b}}"
	var input []byte
	for _, r := range text {
		input = append(input, byte(r), byte(r>>8))
	}
	result, err := Convert(Input{"the test", input})
	if err != nil || result.Map == nil || result.Map.Data["10.4.0.50"] != "a/b" {
		t.Errorf("%+v, %v", result, err)
	}
}
