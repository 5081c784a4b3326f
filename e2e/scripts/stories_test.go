package scripts

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
	"github.com/fairlead/fairlead/pkg/seeds"
)

// By default, shortStories are played. Their seeds follow those of a long run, because make test-all has both.
const defaultStories, shortStories = 100, 10

var (
	storyTime  = flag.Duration("for", 0, "play stories for this time, instead of a number of them")
	oneCause   = flag.Bool("one-cause", false, "play only the stories with one cause")
	moreFlags  = flag.String("speaker-flags", "", "further flags of the speakers in stories, such as --failover-timeout=150ms")
	shrink     = flag.Bool("shrink", true, "shrink the stories that fail")
	storyFiles = flag.String("story", "../stories/testdata/*.txtar", "the files that TestKeptStories plays")
)

func init() { seeds.AddFlags("seed", "stories") }

// playStory also returns the logs, without those of the programs' end.
func playStory(t *testing.T, story stories.Story) (verdict stories.Verdict, logged string) {
	logs.Reset()
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t.Context(), story.Site, strings.Fields(*moreFlags)...)
		verdict = stories.Play(t.Context(), story, s)
		if verdict.Promise != "" {
			fmt.Fprint(logWriter{}, must(s.print([]string{"conditions"})))
		} else if len(s.failures) > 0 {
			verdict.Promise, verdict.Details = "runs", fmt.Sprint(s.failures)
		}
		logged = logs.String()
		s.killAll()
	})
	return verdict, logged
}

// The least shares, in percent, of the requests that are owed after a fault has hit their path, if a node can serve them. A
// new excuse in the judge lowers the share. Raise these numbers when the share rises.
const (
	requiredInFirstSeeds = 66
	// requiredInAnySeeds leaves room for chance, which is small from manyStories on.
	requiredInAnySeeds, manyStories = 50, 500
)

func TestStories(t *testing.T) {
	useOneThread(t)
	settings, errSettings := stories.ReadSettings("../..")
	known, errKnown := stories.ReadKnownFailures("../stories/known-failures")
	if err := errors.Join(errSettings, errKnown); err != nil {
		t.Fatal(err)
	}
	first, count := storySeeds(t)
	seed, played, requests := first, uint64(0), stories.NewTally()
	alarms := 0
	for began := time.Now(); shouldPlayMore(played, count, began); seed++ {
		story := settings.Draw(seed)
		if *oneCause && !story.HasOneCause() {
			continue
		}
		verdict, _ := playStory(t, story)
		played++
		if verdict.Alarmed {
			alarms++
		}
		requests.Add(verdict.Requests)
		if verdict.Promise != "" {
			reportFailure(t, known, seed, story, verdict)
		}
	}
	t.Logf("Played %d stories of the seeds %d to %d. In %d, a Service reported unanswered connections.\n%v", played, first, seed-1, alarms, requests)
	if share, least := requests.AfterHit.RequiredPercent(), minRequiredPercent(first, played); share < least {
		t.Errorf("After a hit the judge demanded %d %% of the possible answers, and must demand %d %%: see e2e/stories/README.md", share, least)
	}
}

// storySeeds returns the first seed and the number of stories. With all stories a plain go test would exceed its timeout.
func storySeeds(t *testing.T) (first, count uint64) {
	if seeds.AreDefault() && !seeds.Long() {
		return defaultStories + 1, shortStories
	}
	return seeds.Range(t, 1, defaultStories)
}

func shouldPlayMore(played, count uint64, began time.Time) bool {
	if *storyTime > 0 {
		return time.Since(began) < *storyTime
	}
	return played < count
}

func minRequiredPercent(first, played uint64) int {
	switch {
	case first == 1 && played == defaultStories:
		return requiredInFirstSeeds
	case played >= manyStories:
		return requiredInAnySeeds
	}
	return 0
}

// reportFailure prints a failed story at once, because a run may take an hour.
func reportFailure(t *testing.T, known stories.KnownFailures, seed uint64, story stories.Story, verdict stories.Verdict) {
	if *shrink {
		story, verdict = stories.Shrink(story, verdict, func(smaller stories.Story) stories.Verdict {
			next, _ := playStory(t, smaller)
			return next
		})
	}
	if file := known.Find(story, verdict); file != "" {
		fmt.Printf("# Seed %d has the known failure %s\n", seed, file)
		return
	}
	fmt.Printf("# Seed %d\n# %s\n%s\n", seed, seeds.HowToRepeat(t, seed), stories.Report(story, verdict))
	t.Fail()
	if flag.Lookup("test.failfast").Value.String() == "true" {
		t.FailNow()
	}
}

// TestKeptStories plays the stories that have found a fault.
func TestKeptStories(t *testing.T) {
	useOneThread(t)
	files := must(filepath.Glob(*storyFiles))
	if len(files) == 0 {
		t.Fatalf("no file matches %s", *storyFiles)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			story, err := stories.Parse(must(os.ReadFile(file)))
			if err != nil {
				t.Fatal(err)
			}
			if verdict, logged := playStory(t, story); verdict.Promise != "" {
				t.Errorf("\n%s\nThe logs:\n%s", stories.Report(story, verdict), logged)
			}
		})
	}
}
