package main

import (
	"fmt"
	"regexp"
	"strings"
)

// firstReleaseFile lists the edits that only the first release needs, and explains their format. It exists until that release.
const firstReleaseFile = "packaging/prepare/first-release.txt"

var (
	section = regexp.MustCompile(`(?m)^== (.+)\n((?:(?:[^=\n].*)?\n)*)`)
	hunk    = regexp.MustCompile(`(?m)((?:^-.*\n)+)((?:^\+.*\n)*)`)
	marker  = regexp.MustCompile(`(?m)^[-+] ?`)
)

// editForFirstRelease turns the instructions for building Fairlead into instructions for installing the release.
func (t tree) editForFirstRelease(next release) error {
	edits := strings.NewReplacer(
		"@MODULE@", next.module,
		"@IMAGE@", next.image,
		"@CHART@", "oci://"+next.chart(),
		"@FILES@", "https://"+next.module+"/releases/download/"+next.tag(),
		"@VERSION@", next.version,
	).Replace(t.text[firstReleaseFile])
	for _, match := range section.FindAllStringSubmatch(edits, -1) {
		hunks := hunk.FindAllStringSubmatch(match[2], -1)
		for name := range strings.FieldsSeq(match[1]) {
			if len(hunks) == 0 {
				delete(t.text, name)
			}
			for _, lines := range hunks {
				before, after := withoutMarkers(lines[1]), withoutMarkers(lines[2])
				if !strings.Contains(t.text[name], before) {
					return fmt.Errorf("%s does not contain %q. Update this text in %s", name, before, firstReleaseFile)
				}
				t.text[name] = strings.ReplaceAll(t.text[name], before, after)
			}
		}
	}
	return nil
}

func withoutMarkers(lines string) string {
	return strings.TrimSuffix(marker.ReplaceAllString(lines, ""), "\n")
}
