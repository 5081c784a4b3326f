package keepalived

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestAChainOfIncludesIsNoLoop(t *testing.T) {
	in, files := singleFileInput("include 0.conf"), fstest.MapFS{}
	for i := range 20 {
		files[fmt.Sprint(i, ".conf")] = &fstest.MapFile{Data: fmt.Appendf(nil, "include %d.conf", i+1)}
	}
	in.Includes = files
	if _, err := Convert(in); err == nil || !strings.Contains(err.Error(), "includes are nested more than 16 levels deep") {
		t.Errorf("got error %v", err)
	}
}

func TestAResultThatIsTooLargeIsNotCalledEmpty(t *testing.T) {
	var servers, ports []string
	for i := range 1000 {
		servers = append(servers, fmt.Sprintf("2001:db8:1111:2222:3333:4444:5555:%x", 0x1000+i))
	}
	for i := range 110 {
		ports = append(ports, fmt.Sprintf(`{port: %d, virtual_server_config: "lb_algo rr\nlb_kind NAT\nprotocol TCP", raw_check: ""}`, 1000+i))
	}
	_, _, err := Alive("alive.yaml", fmt.Appendf(nil, "instances: [{vip: {vip: '2001:db8::100', peer: ['2001:db8::1']}, ipvs: {ips: [%s], ports: [%s]}}]",
		strings.Join(servers, ", "), strings.Join(ports, ", ")))
	if err == nil || !strings.Contains(err.Error(), "because the file is too large") || strings.Contains(err.Error(), "\n") {
		t.Errorf("got error %.1000v, want only that the result is too large", err)
	}
}

func TestAMessageListsOnlySomeOfItsPlaces(t *testing.T) {
	result, err := Convert(singleFileInput(instanceWith(strings.Repeat("misspelled 1\n", 1000))))
	if err != nil {
		t.Fatal(err)
	}
	if notes := strings.Join(result.Notes, "\n"); !strings.Contains(notes, "a.conf, line 10 and 992 more: misspelled") {
		t.Errorf("the notes are %.2000s", notes)
	}
}
