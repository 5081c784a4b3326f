package keepalived

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf16"

	"golang.org/x/tools/txtar"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

var update = flag.Bool("update", false, "rewrite the results in testdata")

var twoHosts = []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}

// readExamples returns the archives of testdata by path. Each has a file NAME.conf for each host, and ends with the result.
func readExamples(t testing.TB) map[string]*txtar.Archive {
	t.Helper()
	paths, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no examples: %v", err)
	}
	archives := map[string]*txtar.Archive{}
	for _, path := range paths {
		archives[path], err = txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
	}
	return archives
}

// inputOf returns the Input for an example, after applying change to the text of its files.
func inputOf(archive *txtar.Archive, change func(text string) string) Input {
	files := fstest.MapFS{}
	in := Input{Includes: files}
	for _, file := range archive.Files[:len(archive.Files)-1] {
		text := []byte(change(string(file.Data)))
		files[file.Name] = &fstest.MapFile{Data: text}
		if id, isHost := strings.CutSuffix(file.Name, ".conf"); isHost {
			in.Files = append(in.Files, File{Path: file.Name, Text: text, ConfigID: id})
		}
	}
	return in
}

// singleFileInput returns the input for the first of two hosts.
func singleFileInput(text string) Input {
	files := fstest.MapFS{"a.conf": {Data: []byte(text)}, "pipe": {Mode: fs.ModeNamedPipe}}
	return Input{Files: []File{{Path: "a.conf", Text: []byte(text)}}, Hosts: twoHosts, Includes: files}
}

func instanceWith(settings string) string {
	return "vrrp_instance web {\nvirtual_ipaddress { 192.0.2.100 }\n" + settings + "\n}\n"
}

// render converts the input, and returns all output that a user would see.
func render(in Input) string {
	result, err := Convert(in)
	if err != nil {
		return "error: " + err.Error()
	}
	return fmt.Sprintf("%s\n%s\n", result.YAML, strings.Join(result.Notes, "\n"))
}

func TestExamples(t *testing.T) {
	for path, archive := range readExamples(t) {
		got := render(inputOf(archive, strings.Clone))
		want := &archive.Files[len(archive.Files)-1]
		if *update {
			want.Data = []byte(got)
			if err := os.WriteFile(path, txtar.Format(archive), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got != string(want.Data) {
			t.Errorf("%s: got\n%s", path, got)
		}
	}
}

func TestFilesAsPeopleSaveThemMeanTheSame(t *testing.T) {
	for name, change := range map[string]func(string) string{
		"Windows line ends":   strings.NewReplacer("\n", "\r\n").Replace,
		"tabs":                strings.NewReplacer("    ", "\t").Replace,
		"spaces at line ends": strings.NewReplacer("\n", "  \n").Replace,
		"no-break spaces":     strings.NewReplacer("    ", "\u00a0").Replace,
		"comments in Latin-1": strings.NewReplacer("}\n", "}# gr\xfcn { \"\n").Replace,
		"no last line end":    strings.TrimSpace,
		"a byte order mark":   func(text string) string { return "\ufeff" + text },
		"UTF-16": func(text string) string {
			var out bytes.Buffer
			binary.Write(&out, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
			return out.String()
		},
	} {
		for path, archive := range readExamples(t) {
			if got := render(inputOf(archive, change)); got != render(inputOf(archive, strings.Clone)) {
				t.Errorf("%s with %s: got\n%s", path, name, got)
			}
		}
	}
}

func TestAnUnknownKeywordIsNamedWhereverItStands(t *testing.T) {
	for _, path := range []string{"testdata/haproxy.txtar", "testdata/virtual-servers.txtar"} {
		in := inputOf(readExamples(t)[path], strings.Clone)
		lines := strings.Split(string(in.Files[0].Text), "\n")
		for i := range lines {
			if i > 0 && strings.Contains(lines[i-1], "auth") {
				continue // a single note covers that block, and does not reveal its content
			}
			in.Files[0].Text = []byte(strings.Join(slices.Insert(slices.Clone(lines), i, "novelty"), "\n"))
			named := regexp.MustCompile(fmt.Sprintf("a.conf, line %d: novelty|need them: .*novelty", i+1))
			if got := render(in); !named.MatchString(got) {
				t.Errorf("%s, line %d: got\n%s", path, i+1, got)
			}
		}
	}
}

func TestSettingsMeanWhatTheyMeanToKeepalived(t *testing.T) {
	for _, c := range []struct{ name, settings, want string }{
		{"a master without a priority is the owner", "state MASTER", "{192.0.2.1: 255, 192.0.2.2: 254}"},
		{"the owner ignores weights", "priority 255\ntrack_interface { eth1 weight 2 }", "ignores weighted checks"},
		{"a lone backup has a master", "state BACKUP", "  hosts: [192.0.2.2, 192.0.2.1]"},
		{"weights need preemption", "nopreempt\ntrack_interface { eth1 weight -50 }", "will not move the VIP"},
		{"quotes protect comments and braces", `notify_stop "/bin/x #{ !}"`, `[/bin/x, '#{', '!}']`},
		{"a backslash protects a comment", `notify_stop /bin/a\#b#c`, `[/bin/a#b]`},
		{"escapes", `notify_stop "/bin/x f\x69l\145 '\"a b\"' \\t\cA"`, `[/bin/x, file, '"a b"', "\t\x01"]`},
		{"escaped quotes hold words together", `notify_stop "/bin/sh -c \"a b\""`, `[/bin/sh, -c, a b]`},
		{"an unquoted argument has a note", `notify_stop /bin/x stop`, `"stop" is treated as a user`},
		{"equal priorities have a note", "state MASTER\npriority 1", "any instance, equal priorities"},
		{"an interface needs a name", "interface", "line 3: interface: the interface name is missing"},
		{"single quotes", `notify_stop '/bin/x a'`, `[/bin/x, a]`},
		{"an unquoted argument is a user", `notify_stop /bin/x a b`, `user: a:b`},
		{"the first notification counts", "notify_stop /bin/a\nnotify_stop /bin/b", `[/bin/a]`},
	} {
		if got := render(singleFileInput(instanceWith(c.settings))); !strings.Contains(got, c.want) {
			t.Errorf("%s: want %s, got\n%s", c.name, c.want, got)
		}
	}
}

func TestUnreadableFilesAreRefused(t *testing.T) {
	long := strings.Repeat("x", 50_000)
	var trackers strings.Builder
	for i := range 100 {
		fmt.Fprintf(&trackers, "vrrp_instance i%d { track_script { s } virtual_ipaddress { 198.51.100.%[1]d } }\n", i)
	}
	for _, c := range []struct{ text, want string }{
		{"", "a.conf has no vrrp_instance"},
		{"include conf.d/*", "a.conf, line 1: include: no file matches"},
		{"\nscript \"a", "a.conf, line 2: a quote is not closed"},
		{"priority {{ priority }}", "placeholder"},
		{"priority ${PRIORITY}", "placeholder"},
		{"@a priority 1", "--config-ids"},
		{"~SEQ(N, 1, 3) x", "~SEQ and ~LST are not supported"},
		{"{", "no keyword before {"},
		{"include *.conf", "a.conf includes itself"},
		{"include pipe", "not a regular file"},
		{"include " + strings.Repeat("{a,b}", 30), "too many patterns"},
		{"$A=x $A\n$A", "a $NAME parameter is defined in terms of itself"},
		{strings.Repeat("a {", 100), "nested more than"},
		{strings.Repeat(" ", lbyaml.FileLimit.MiB<<20+1), "the input is too large"},
		{"$A=" + long + "\n" + strings.Repeat("${A}", 1000), "the input is too large"},
		{"vrrp_script s { script " + long + " }\n" + trackers.String(), "the result is too large"},
		{instanceWith("unicast_peer { 192.0.2.3 }"), "192.0.2.3, which is not in --hosts"},
	} {
		if _, err := Convert(singleFileInput(c.text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40q: got %v, want %s", c.text, err, c.want)
		}
	}
}

func TestHostsAreNeverGuessed(t *testing.T) {
	multicast := File{Path: "a.conf", Text: []byte(instanceWith(""))}
	unicast := File{Path: "b.conf", Text: []byte(instanceWith("unicast_src_ip 192.0.2.1"))}
	for want, files := range map[string][]File{
		"a.conf does not contain the address": {unicast, multicast},
		"the files mention only one host":     {unicast},
		"both belong to host 192.0.2.1":       {unicast, unicast},
	} {
		if got := render(Input{Files: files}); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
