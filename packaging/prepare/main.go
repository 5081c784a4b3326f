// Command prepare makes the edits that a release needs. It runs in the root of the repository, as make prepare-release.
// It changes no file unless all edits succeed, and it neither commits nor tags.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "Error: %v\n", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 || args[0] == "" || args[1] == "" {
		return errors.New("REPOSITORY and VERSION are required, as in: make prepare-release REPOSITORY=example/fairlead VERSION=v0.1.0")
	}
	next, err := newRelease(args[0], args[1])
	if err != nil {
		return err
	}
	files, err := readTree()
	if err != nil {
		return err
	}
	if exec.Command("git", "show-ref", "--verify", "--quiet", "refs/tags/"+next.tag()).Run() == nil {
		return fmt.Errorf("the tag %s already exists. Choose a higher VERSION", next.tag())
	}
	if err := prepare(files, next, time.Now().UTC()); err != nil {
		return err
	}
	changed, err := files.write()
	if err != nil {
		return err
	}
	fmt.Printf(nextSteps, changed, next.tag(), next.module, next.image, next.chart())
	return nil
}

const nextSteps = `Changed %[1]d files for %[2]s.
  module  %[3]s
  image   %[4]s:%[2]s
  chart   oci://%[5]s
Review the changes with git diff, and publish them:
  git commit -am "release: prepare %[2]s"
  git tag %[2]s
  git push --atomic https://%[3]s HEAD %[2]s
`
