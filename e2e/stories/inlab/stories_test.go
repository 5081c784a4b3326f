package inlab

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"

	"github.com/fairlead/fairlead/e2e/stories"
	"github.com/fairlead/fairlead/pkg/seeds"
)

var (
	storyFile = flag.String("story", "", "a file to play instead")
	inLab     = flag.Bool("lab", false, "start a lab for each random story")
	asClient  = flag.String("client", "", "be the client with these addresses")
)

const (
	repoRoot = "../../.."
	// storyVariable passes a story to the run of this program inside the lab.
	storyVariable = "FAIRLEAD_STORY"
)

func TestMain(m *testing.M) {
	seeds.AddFlags("seed", "stories")
	flag.Parse()
	if *asClient != "" {
		runClient(*asClient)
		return
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestStories starts a lab for the site of each story, and runs again inside it.
func TestStories(t *testing.T) {
	switch text := os.Getenv(storyVariable); {
	case text != "":
		story, err := stories.Parse([]byte(text))
		must(t, err)
		if verdict := stories.Play(t.Context(), story, newStage(t, story)); verdict.Promise != "" {
			state, _ := exec.Command("kubectl", "--request-timeout=5s", "get", "vips", "-o", "wide").CombinedOutput()
			t.Errorf("\n%s%s", stories.Report(story, verdict), state)
		}
	case *storyFile != "":
		text, err := os.ReadFile(*storyFile)
		must(t, err)
		story, err := stories.Parse(text)
		must(t, err)
		startLab(t, story)
	case !*inLab:
		t.Skip("make test-stories-lab plays stories in the lab")
	default:
		settings, err := stories.ReadSettings(repoRoot)
		must(t, err)
		first, count := seeds.Range(t, 1, 1)
		for seed := first; seed < first+count; seed++ {
			if !t.Run(fmt.Sprint(seed), func(t *testing.T) { startLab(t, settings.Draw(seed)) }) {
				t.Logf("To repeat seed %d, run: make test-stories-lab SEED=%[1]d STORIES=1", seed)
			}
		}
	}
}

func startLab(t *testing.T, story stories.Story) {
	self, err := os.Executable()
	must(t, err)
	site := story.Site
	args := []string{
		"run", "--quiet", "--nodes", strconv.Itoa(len(story.Machines())), "--control-planes", strconv.Itoa(site.ControlPlanes),
		"--families", site.Families, fmt.Sprint("--data-network=", site.Networks == 2),
	}
	if site.Candidates == 3 {
		args = append(args, "--manifests", "three-candidates")
	}
	lab := exec.Command(repoRoot+"/bin/lab", append(args, "--", self, "-test.run=^TestStories$", "-test.timeout=10m")...)
	lab.Env = append(os.Environ(), storyVariable+"="+story.String(), "FAIRLEAD_E2E=1")
	if out, err := lab.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
