package printable

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestLine(t *testing.T) {
	tests := map[string]struct{ text, want string }{
		"printable text stays":            {`Service shop/web: "café" 10.0.0.1`, `Service shop/web: "café" 10.0.0.1`},
		"an escape sequence is shown":     {"k\x1b[2J\x1b[31mERROR", `k\u001b[2J\u001b[31mERROR`},
		"a line break starts no new line": {"k\r\nforged line\n", "k; forged line"},
		"joined errors are one line":      {"port 80 stays closed\nport 81 stays closed", "port 80 stays closed; port 81 stays closed"},
		"a C1 control character is shown": {"\u009b31m", `\u009b31m`},
		"text cannot run backwards":       {"a\u202eb", `a\u202eb`},
		"a byte that is not UTF-8":        {"a\xffb", "a\ufffdb"},
		"a character beyond 16 bits":      {"a\U000e0041b", `a\udb40\udc41b`},
		"a tab is no part of a line":      {"a\tb", `a\u0009b`},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if got := Line(test.text); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestWriterKeepsTablesAndJSON(t *testing.T) {
	var out strings.Builder
	table := "VIP\tNODE\n10.0.0.1\tn1\x1b[2J\x7f\n"
	if n, err := Writer(&out).Write([]byte(table)); n != len(table) || err != nil {
		t.Fatalf("wrote %d of %d bytes: %v", n, len(table), err)
	}
	if want := "VIP\tNODE\n10.0.0.1\tn1\\u001b[2J\\u007f\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}

	const message = "\x1b[2J \x7f \u202e \U000e0041 é\n"
	text, err := json.Marshal(message)
	if err != nil {
		t.Fatal(err)
	}
	out.Reset()
	if _, err := Writer(&out).Write(text); err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(out.String()), &got); err != nil || got != message {
		t.Errorf("JSON %s became %q (%v), want %q", out.String(), got, err, message)
	}
}
