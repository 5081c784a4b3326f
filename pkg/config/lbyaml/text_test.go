package lbyaml

import (
	"net/netip"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// plainFile has two VIPs with the same frontends.
const plainFile = `hosts: [192.0.2.1, 192.0.2.2]
vips:
- address: 192.0.2.100
  name: "8"
  frontends:
  - port: 80
    backends: {addresses: [192.0.2.20]}
    healthCheck: {port: 1936, expectedCodes: ["200"], type: HTTPS, verifyCertificate: true}
- address: 192.0.2.101
  name: "8"
  frontends:
  - port: 80
    backends: {addresses: [192.0.2.20]}
    healthCheck: {port: 1936, expectedCodes: ["200"], type: HTTPS, verifyCertificate: true}
`

// jsonVIP returns a VIP of plainFile as a JSON value.
func jsonVIP(last string) string {
	return `{"vips": [{"address": "192.0.2.` + last + `", "name": "8", "frontends": [{"port": 80,
		"backends": {"addresses": ["192.0.2.20"]},
		"healthCheck": {"port": 1936, "expectedCodes": ["200"], "type": "HTTPS", "verifyCertificate": true}}]}]}`
}

// utf16File encodes a text as UTF-16, as Windows editors do when they save it as "Unicode".
func utf16File(text string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune("\uFEFF" + text)) {
		b.Write([]byte{byte(unit), byte(unit >> 8)})
	}
	return b.String()
}

func TestAFileMeansTheSameInAllFormsOfYAML(t *testing.T) {
	want, err := ParseHostFile("lb.yaml", []byte(plainFile))
	if err != nil {
		t.Fatal(err)
	}
	first, second, _ := strings.Cut(plainFile, "- address: 192.0.2.101\n")
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(plainFile) }
	for name, text := range map[string]string{
		"a byte order mark":              "\uFEFF" + plainFile,
		"UTF-16":                         utf16File(plainFile),
		"line ends of Windows":           replace("\n", "\r\n"),
		"a comment in another encoding":  "# f\xfcr alle\n" + plainFile,
		"a no-break space in a comment":  "#\u00a0all\n" + plainFile,
		"empty documents":                "---\n---\n" + plainFile + "...\n---\n# end\n",
		"a second document":              first + "---\nvips:\n- address: 192.0.2.101\n" + second,
		"a second document after an end": first + "...\n---\nvips:\n- address: 192.0.2.101\n" + second,
		"a stream of JSON":               `{"hosts": ["192.0.2.1", "192.0.2.2"]}` + jsonVIP("100") + "\n" + jsonVIP("101"),
		"a document that merges the first": "&all\nhosts: [192.0.2.1, 192.0.2.2]\n---\n<<: *all\nhosts: []\n" +
			strings.SplitN(plainFile, "\n", 2)[1],
		"numbers in quotes":    replace("port: 80", `port: "80"`, "1936", "'1936'"),
		"texts without quotes": replace(`"200"`, "200", `"8"`, "8"),
		"words of YAML 1.1":    replace("true", "yes"),
		"lower case":           replace("HTTPS", "https"),
		"tabs behind colons":   replace("port: 80", "port:\t80"),
		"a merge key": strings.Replace(first, "- address", "- &web\n  address", 1) +
			"- address: 192.0.2.101\n  <<: *web\n",
		"a list of merge keys": strings.Replace(first, "- address", "- &web\n  address", 1) +
			"- <<: [*web, {address: 192.0.2.102}]\n  address: 192.0.2.101\n",
		"an alias": strings.Replace(first, "frontends:", "frontends: &web", 1) +
			"- address: 192.0.2.101\n  name: 8\n  frontends: *web\n",
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ParseHostFile("lb.yaml", []byte(text))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestAMistakeInYAMLHasItsLineAndCause(t *testing.T) {
	replace := func(old, text string) string { return strings.Replace(plainFile, old, text, 1) }
	for _, tc := range []struct{ name, file, want string }{
		{"a no-break space behind a colon", replace("name: ", "name:\u00a0"),
			"line 4: the file is not valid YAML: the line contains a no-break space (U+00A0). Replace it with a normal space"},
		{"a no-break space in a value", replace("192.0.2.100", "192.0.2.100\u00a0"),
			"line 3: vips[0].address: \"192.0.2.100\u00a0\" contains a no-break space (U+00A0). Replace it with a normal space"},
		{"a value in another encoding", replace(`"8"`, "\"B\xfcro\""),
			"line 4: vips[0].name: \"B\uFFFDro\" contains a character that is not UTF-8. Save the file as UTF-8"},
		{"a tab", replace("  name", "\tname"),
			"line 4: the file is not valid YAML: the line is indented with a tab. Use spaces instead"},
		{"a missing colon", replace("name: ", "name "),
			"line 4: the file is not valid YAML: could not find expected ':'"},
		{"a list without an end", replace("[192.0.2.20]", "[192.0.2.20"),
			"line 7: the file is not valid YAML: did not find expected ',' or ']'"},
		{"a number with a zero in front", replace("1936", "0120"),
			`line 8: vips[0].frontends[0].healthCheck.port: "0120" is not valid. Use an integer from 1 to 65535`},
		{"a field twice", replace("  frontends", "  name: x\n  frontends"),
			"line 5: vips[0].name: the field is already set on line 4. Remove the duplicate"},
		{"hosts in one text", replace("192.0.2.1, 192.0.2.2", `"192.0.2.1, 192.0.2.2"`),
			"line 1: hosts[0]: 192.0.2.1, 192.0.2.2 are in the same subnet, but are listed as addresses of a single host. " +
				"If they belong to different hosts, use a separate entry for each. Otherwise, keep only one address"},
		{"an IPv6 address with a port, without brackets", "hosts: ['2001:db8::1']\ncontrolPlane: ['2001:db8::10:6443']\n",
			"line 2: controlPlane[0]: 2001:db8::10:6443 is ambiguous. Use [2001:db8::10]:6443 if the last part is the port, " +
				"or [2001:db8::10:6443]:6443 if it belongs to the address"},
		{"a document of another form", plainFile + "---\n- 1\n",
			"line 16: the YAML document that starts here is not a mapping of keys and values. Correct it, or remove the --- before it"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, err := ParseHostFile("lb.yaml", []byte(tc.file))
			if err == nil {
				t.Fatal("no error")
			}
			if diff := cmp.Diff("lb.yaml, "+tc.want, err.Error()); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestAHostBesideOthersMayHaveTwoAddressesOfOneNetwork(t *testing.T) {
	file, err := ParseHostFile("lb.yaml",
		[]byte("hosts: ['192.0.2.1,192.0.2.2', 192.0.2.3]\ncontrolPlane: [192.0.2.100]\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"lb.yaml, line 1: hosts[0]: 192.0.2.1,192.0.2.2 are in the same subnet, but are listed as addresses of a single host. " +
		"If they belong to different hosts, use a separate entry for each. Otherwise, keep only one address"}
	if diff := cmp.Diff(want, file.Notes); diff != "" || len(file.Hosts) != 2 {
		t.Errorf("%d hosts, and the notes %s", len(file.Hosts), diff)
	}
}

// TestEmptyFieldsOpenNothing reads files in which all entries of a list are comments.
func TestEmptyFieldsOpenNothing(t *testing.T) {
	const start = "hosts: [192.0.2.1]\nvips:\n- address: 192.0.2.100\n"
	for _, tc := range []struct {
		name, file string
		opens      bool
		notes      []string
	}{
		{"without the field frontends all ports are open", start + "#  frontends: []\n- address: 192.0.2.101\n", true, []string{
			"lb.yaml, line 3: vips[0].frontends: the field is not set, so clients can reach every port of the host through 192.0.2.100 and 1 more. " +
				"To restrict this, list the allowed ports in this field",
		}},
		{"routers and communities without announce", start + `  communities: ["64512:100"]
  frontends: [{port: 80, backends: {addresses: [192.0.2.20]}}]
bgp: [{localASN: 64512}]
`, false, []string{
			"lb.yaml, line 4: vips[0].communities: this field has no effect on 192.0.2.100, because it only applies to BGP. " +
				"Set the VIP's \"announce\" field to [BGP], or remove the field",
			"lb.yaml, line 6: bgp: BGP routers are configured, but no VIP is announced to them. " +
				"Set the field \"announce\" to [BGP] on each VIP that the routers should receive",
		}},
		{"frontends with comments only", start + "  frontends:\n#  - port: 80\n", false, []string{
			"lb.yaml, line 4: vips[0].frontends: the field is empty, so all ports of the VIP are closed. " +
				"List the ports to open, or remove the field to open all ports of the host",
		}},
		{"an empty list", start + "  frontends: []\n", false, []string{
			"lb.yaml, line 4: vips[0].frontends: the field is empty, so all ports of the VIP are closed. " +
				"List the ports to open, or remove the field to open all ports of the host",
		}},
		{"other empty fields", start + `  name:
  frontends:
  - port: 80
    backends: {addresses: [192.0.2.20]}
    sourceRanges:
    # - 10.0.0.0/8
    healthCheck:
`, false, []string{
			"lb.yaml, line 4: vips[0].name: the field is empty, so it has no effect",
			"lb.yaml, line 8: vips[0].frontends[0].sourceRanges: the field is empty, so all clients are allowed",
			"lb.yaml, line 10: vips[0].frontends[0].healthCheck: the field is empty, so the backends are not checked",
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			file, err := ParseHostFile("lb.yaml", []byte(tc.file))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tc.notes, file.Notes); diff != "" {
				t.Error(diff)
			}
			owners := file.VIPs[0].Spec.Owners
			if opens := len(owners) > 0 && owners[0].OpenPorts; opens != tc.opens {
				t.Errorf("all ports are open: %v, want %v", opens, tc.opens)
			}
		})
	}
}
