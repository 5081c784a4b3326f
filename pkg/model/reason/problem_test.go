package reason

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
)

func TestAProblemTravelsAsValues(t *testing.T) {
	sent := Problem{Finding: Unlisted.For("Blocked", 16), VIP: netip.MustParseAddr("2001:db8::1"), Service: "shop/web"}
	text, _ := json.Marshal(sent)
	const want = `{"code":"Unlisted","severity":"note","vip":"2001:db8::1","service":"shop/web","arguments":["Blocked","16"]}`
	if string(text) != want {
		t.Errorf("wrote %s, want %s", text, want)
	}
	var read Problem
	if err := json.Unmarshal(text, &read); err != nil || read != sent || !strings.HasSuffix(read.String(), "the first 16 are shown") {
		t.Errorf("read %q (%v), want %q", read, err, sent)
	}
}

func TestAProblemOfALaterReleaseKeepsItsValues(t *testing.T) {
	for text, severity := range map[string]Severity{"problem": Fault, "note": Note, "hint": Note} {
		var read Problem
		err := json.Unmarshal([]byte(`{"code":"Later","severity":"`+text+`","arguments":["eth0"],"more":1}`), &read)
		if err != nil {
			t.Fatal(err)
		}
		if read.Code() != "Later" || read.Reason.Severity != severity || read.Sentence() != `the speaker reports Later "eth0"` {
			t.Errorf("%s: read %q with severity %d", text, read, read.Reason.Severity)
		}
	}
}

func TestAWordingChangesNoArgument(t *testing.T) {
	inner := &Reason{Sentence: "{node} %s fails"}
	outer := &Reason{Sentence: "%s at {type: TCP}", Remedy: "run {kubectl fairlead|fairlead-lb} test %q"}
	found := outer.For(inner.For("edge-node"), "{node}")
	for wording, want := range map[Wording]string{
		InCluster: `node edge-node fails at {type: TCP}. Run kubectl fairlead test "{node}"`,
		OnHosts:   `host edge-node fails at {type: TCP}. Run fairlead-lb test "{node}"`,
	} {
		if got := found.In(wording).String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
