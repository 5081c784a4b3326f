package scripts

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
)

var (
	firstSeed  = flag.Uint64("seed", 1, "the seed of the first story")
	storyCount = flag.Uint64("stories", 100, "how many stories to play")
	storyTime  = flag.Duration("for", 0, "play stories for this time, instead of a number of them")
	shrink     = flag.Bool("shrink", true, "shrink the stories that fail")
	storyFiles = flag.String("story", "../stories/testdata/*.txtar", "the files that TestKeptStories plays")
)

// playStory also returns the logs, without those of the programs' end.
func playStory(t *testing.T, story stories.Story) (verdict stories.Verdict, logged string) {
	logs.Reset()
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t.Context(), story.Site)
		verdict = stories.Play(t.Context(), story, s)
		if verdict.Promise != "" {
			fmt.Fprint(logWriter{}, must(s.print([]string{"conditions"})))
		} else if len(s.failures) > 0 {
			verdict.Promise, verdict.How = "runs", fmt.Sprint(s.failures)
		}
		logged = logs.String()
		s.end()
	})
	return verdict, logged
}

func TestStories(t *testing.T) {
	settings, err := stories.ReadSettings("../..")
	if err != nil {
		t.Fatal(err)
	}
	seed, end, requests := *firstSeed, time.Now().Add(*storyTime), map[string]int{}
	for ; time.Now().Before(end) || *storyTime == 0 && seed < *firstSeed+*storyCount; seed++ {
		story := settings.Draw(seed)
		verdict, _ := playStory(t, story)
		for outcome, count := range verdict.Requests {
			requests[outcome] += count
		}
		if verdict.Promise == "" {
			continue
		}
		if *shrink {
			story, verdict = stories.Shrink(story, verdict, func(smaller stories.Story) stories.Verdict {
				next, _ := playStory(t, smaller)
				return next
			})
		}
		t.Fail()
		fmt.Printf("# Seed %d\n%s\n", seed, stories.Report(story, verdict))
		if flag.Lookup("test.failfast").Value.String() == "true" {
			return
		}
	}
	t.Logf("Played the seeds %d to %d. The requests during faults were:", *firstSeed, seed-1)
	for _, outcome := range slices.Sorted(maps.Keys(requests)) {
		t.Logf("%10d  %s", requests[outcome], outcome)
	}
}

// TestKeptStories plays the stories that have found a fault.
func TestKeptStories(t *testing.T) {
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
