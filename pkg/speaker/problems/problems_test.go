package problems

import (
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

func TestOnlyAChangeWakesTheSpeaker(t *testing.T) {
	changes := 0
	list := NewList(func() { changes++ })
	list.Clear("firewall")
	list.Set("firewall", reason.Problem{Finding: reason.Firewall.For("chain input")})
	list.Set("firewall", reason.Problem{Finding: reason.Firewall.For("chain input")})
	if changes != 1 || len(list.All()) != 1 {
		t.Errorf("%d changes and %v, want one of each", changes, list.All())
	}
	list.Clear("firewall")
	if changes != 2 || list.All() != nil {
		t.Errorf("%d changes and %v, want two changes and no problem", changes, list.All())
	}
}

func TestAFrequentProblemHidesNoOther(t *testing.T) {
	frequent := []reason.Problem{{Finding: reason.Blocked.For("192.0.2.1", "chain input")}}
	rare := reason.Problem{Finding: reason.Firewall.For("chain input")}
	list := NewList(func() {})
	list.Set("a", slices.Repeat(frequent, 1000)...)
	list.Set("b", rare)
	rest := reason.Problem{Finding: reason.Unlisted.For(reason.Blocked.Code, maxPublishedPerCode)}
	if want := append(slices.Repeat(frequent, maxPublishedPerCode), rest, rare); !slices.Equal(list.Published(), want) {
		t.Errorf("published %v, want %v", list.Published(), want)
	}
}
