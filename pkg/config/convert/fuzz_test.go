package convert

import (
	"strings"
	"testing"
)

// FuzzConvert converts arbitrary text. It must not panic, and the result must be valid.
func FuzzConvert(f *testing.F) {
	for _, cases := range readCases(f) {
		for _, tc := range cases {
			f.Add([]byte(tc.Input))
		}
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		result, err := Convert(Input{"the fuzzer", text})
		if err != nil {
			if !result.Empty() {
				t.Errorf("%v, and a result", err)
			}
			return
		}
		for _, note := range result.Notes {
			if strings.ContainsAny(note.String(), "\n\r\x1b") {
				t.Errorf("%q is more than a line", note)
			}
		}
		checkAcceptable(t, result)
	})
}
