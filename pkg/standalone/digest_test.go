package standalone

import (
	"os"
	"testing"
)

// During an upgrade, hosts of two releases compare their digests. These are the digests of commit 077ffae.
func TestTheDigestOfAFileStaysAsReleased(t *testing.T) {
	full, err := os.ReadFile("testdata/full.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct{ text, want string }{
		"a full file":  {string(full), "ac3ae4b4"},
		"a short file": {"{hosts: [192.0.2.1], vips: [{address: 192.0.2.10, hostChecks: [{port: 80}]}]}", "8d715e0d"},
		"alive.yaml":   {alive, "d3aa18ad"},
	} {
		if got := read(t, test.text).Digest; got != test.want {
			t.Errorf("%s has the digest %s, want %s: give a new field the JSON option omitzero and no default, "+
				"and keep the names and the order of the others", name, got, test.want)
		}
	}
}
