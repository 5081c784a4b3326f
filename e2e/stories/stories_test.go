package stories

import (
	"go/build"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/seeds"
)

func readSettings(t *testing.T) Settings {
	settings, err := ReadSettings("../..")
	if err != nil {
		t.Fatal(err)
	}
	return settings
}

func TestASeedGivesOneStoryThatCanBeReadAgain(t *testing.T) {
	settings, again := readSettings(t), readSettings(t)
	for seed := range seeds.Each(t, 500) {
		story := settings.Draw(seed)
		read, err := Parse([]byte(Report(again.Draw(seed), Verdict{Promise: "served", Log: []string{"faults"}})))
		if err != nil || !reflect.DeepEqual(story, read) {
			t.Fatalf("seed %d: %v\n%v\nwas read as\n%v", seed, err, story, read)
		}
	}
}

func TestANewFieldTakesPartOrMustBeTaught(t *testing.T) {
	settings := Settings{}
	err := settings.add("pool", "", schema{Properties: map[string]schema{"fast": {Type: "boolean"}, "colour": {Type: "string"}}})
	if err == nil || !strings.Contains(err.Error(), "colour") || len(settings["pool"]) != 1 {
		t.Errorf("got %v and %v", settings, err)
	}
}

func TestShrinkKeepsOnlyTheCause(t *testing.T) {
	story, err := Parse([]byte(`site nodes=5 control-planes=3 networks=2 announce=LAN families=dual candidates=3
		set pool forwarding Tunnel
		service a n1 n5
		service b n5
		at 1s for 2s cut-data n2
		at 2s for 9s poweroff n5`))
	play := func(s Story) (verdict Verdict) {
		if slices.ContainsFunc(s.Events, func(e Event) bool { return e.Kind == "poweroff" }) {
			verdict.Promise = "served"
		}
		return verdict
	}
	small, _ := Shrink(story, play(story), play)
	want := "site nodes=1 control-planes=0 networks=1 announce=LAN families=ipv4 candidates=16\nservice b n1\nat 2s for 9s poweroff n1\n"
	if err != nil || small.String() != want {
		t.Errorf("got %v, %v", small, err)
	}
}

func TestTheJudgeImportsNothingOfFairlead(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	if err != nil || strings.Contains(strings.Join(pkg.Imports, " "), "fairlead") {
		t.Errorf("got %v, %v", pkg.Imports, err)
	}
}

func TestTheManualHasEachException(t *testing.T) {
	page, err := os.ReadFile("../../docs/develop/election.md")
	for _, l := range limits {
		if !strings.Contains(string(page), "**"+l.name+".**") {
			t.Errorf("election.md lacks %q: %v", l.name, err)
		}
	}

	page, err = os.ReadFile("../../docs/troubleshooting.md")
	if !strings.Contains(string(page), "\n## "+missingReportsLimit.name+"\n") {
		t.Errorf("troubleshooting.md lacks %q: %v", missingReportsLimit.name, err)
	}
}

func TestREADMEListsEachEvent(t *testing.T) {
	page, err := os.ReadFile("README.md")
	for _, name := range slices.AppendSeq(slices.Clone(switchBehaviors), maps.Keys(eventKinds)) {
		if !strings.Contains(string(page), "`"+name) {
			t.Errorf("README.md lacks %s: %v", name, err)
		}
	}
}

func TestHalfOfTheStoriesHaveOneCause(t *testing.T) {
	settings, drawn := readSettings(t), map[string]bool{}
	for seed := range seeds.Each(t, 2000) {
		story := settings.Draw(seed)
		if story.HasOneCause() != (seed%2 == 0) || len(story.servableServices()) == 0 {
			t.Fatalf("seed %d has the wrong number of causes, or can serve nothing:\n%v", seed, story)
		}
		drawn[story.Site.Switch] = true
		for _, e := range story.Events {
			drawn[e.Kind] = true
		}
	}
	for _, name := range append([]string{"join", "remove", "autoscale", "restore", "restore-unbumped", "flap", "arrive", "epilogue"}, switchBehaviors...) {
		if !drawn[name] && seeds.AreDefault() {
			t.Errorf("no story has %s", name)
		}
	}
}

func TestOnlyAStoryWithSeveralCausesCanBeAKnownFailure(t *testing.T) {
	const two = "at 1s for 2s kill n1\nat 1s for 2s cut-api n2\n"
	folder, verdict := t.TempDir(), Verdict{Promise: "served"}
	save := func(events string) (KnownFailures, error) {
		if err := os.WriteFile(filepath.Join(folder, "rare.txtar"), []byte(Report(storyWith(t, events), verdict)), 0o644); err != nil {
			t.Fatal(err)
		}
		return ReadKnownFailures(folder)
	}
	if _, err := save("at 1s for 2s kill n1\n"); err == nil {
		t.Error("a story with one cause is accepted")
	}
	known, err := save(two + "at 2s for 2s freeze n3")
	relative := storyWith(t, "at 0s for 9s freeze n1\n"+two)
	if file := known.Find(relative, verdict); file != "rare.txtar" {
		t.Errorf("got %q, %v", file, err)
	}
	if known.Find(storyWith(t, two), verdict)+known.Find(relative, Verdict{Promise: "truth"}) != "" {
		t.Error("another failure counts as known")
	}
}
