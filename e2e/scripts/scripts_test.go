package scripts

import (
	"bufio"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/tools/txtar"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/textlogger"
	"rsc.io/script"
)

var update = flag.Bool("update", false, "write what the command show prints into the scripts")

// logs has the logs of the running script's processes. They share the global logger, so scripts run
// one after the other.
var logs struct {
	sync.Mutex
	bytes.Buffer
}

type logWriter struct{}

func (logWriter) Write(data []byte) (int, error) {
	logs.Lock()
	defer logs.Unlock()
	return logs.Write(data)
}

func readLogs() string {
	logs.Lock()
	defer logs.Unlock()
	return logs.String()
}

func newLogger(verbosity int) klog.Logger {
	return textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(logWriter{}), textlogger.Verbosity(verbosity)))
}

func TestMain(m *testing.M) {
	klog.SetLoggerWithOptions(newLogger(0), klog.ContextualLogger(true))
	// The second handler sleeps until a time of the real clock.
	utilruntime.ErrorHandlers = utilruntime.ErrorHandlers[:1]
	debug.SetGCPercent(800) // the heap is small, and most of it is garbage
	m.Run()
}

// scriptRun is one run of a script.
type scriptRun struct {
	*world
	archive                      *txtar.Archive
	sectionsCompared             map[string]int // how often each section was compared
	services                     []objectKey    // in the order in which they got pods
	eventsPrinted, writesPrinted int            // how many events and writes were printed
	onPrint                      func(string)   // optional; gets the text of each print and show
}

// useOneThread saves a fifth of the CPU time, because the programs take turns on the virtual clock.
func useOneThread(t *testing.T) {
	threads := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(threads) })
}

func TestScripts(t *testing.T) {
	useOneThread(t)
	files := must(filepath.Glob("testdata/*.txtar"))
	if len(files) == 0 {
		t.Fatal("testdata has no scripts")
	}
	printed, ran := map[string]bool{}, 0
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			ran++
			logs.Reset()
			synctest.Test(t, func(t *testing.T) { runScript(t, file, printed) })
		})
	}
	if ran < len(files) || t.Failed() {
		return // The denials can be checked only against the output of all scripts.
	}
	for _, file := range files {
		for _, err := range checkNegatedPatterns(string(must(txtar.ParseFile(file)).Comment), printed) {
			t.Errorf("%s:%v", file, err)
		}
	}
}

// executeScript runs a script, and returns the log of its steps.
func executeScript(t *testing.T, commands map[string]command, name string, text []byte) (string, error) {
	engine := &script.Engine{Cmds: map[string]script.Cmd{"stdout": script.Stdout()}, Quiet: !testing.Verbose()}
	for name, c := range commands {
		engine.Cmds[name] = script.Command(script.CmdUsage{Args: c.usage},
			func(_ *script.State, args ...string) (script.WaitFunc, error) {
				if len(args) < c.requiredArgs() {
					return nil, script.ErrUsage
				}
				out, err := c.run(args)
				synctest.Wait()
				if out == "" && name != "print" {
					return nil, err
				}
				return func(*script.State) (string, string, error) { return out, "", err }, nil
			})
	}
	var steps strings.Builder
	state := must(script.NewState(t.Context(), ".", []string{}))
	err := engine.Execute(state, name, bufio.NewReader(bytes.NewReader(text)), &steps)
	return steps.String(), err
}

// runScript plays a script, and adds its output to printed.
func runScript(t *testing.T, file string, printed map[string]bool) {
	p := &scriptRun{world: newWorld(t.Context()), archive: must(txtar.ParseFile(file)), sectionsCompared: map[string]int{}}
	p.onPrint = func(text string) { printed[text] = true }
	steps, err := executeScript(t, p.commands(), file, p.archive.Comment)
	if err == nil {
		err = p.unexpectedFailures()
	}
	text := readLogs()
	p.killAll()
	if err != nil {
		t.Errorf("%v\n\n%s\nThe logs:\n%s", err, steps, text)
	} else if testing.Verbose() {
		t.Log("\n" + steps)
	}
	if *update {
		mustSucceed(os.WriteFile(file, txtar.Format(p.archive), 0o644))
	}
}

// command is a word of the scripts. In usage, optional arguments are in brackets.
type command struct {
	usage string
	run   func(args []string) (stdout string, err error)
}

func (c command) requiredArgs() int {
	required, _, _ := strings.Cut(c.usage, "[")
	return len(strings.Fields(required))
}

// silentCommand makes a command that prints nothing.
func silentCommand(usage string, run func(args []string) error) command {
	return command{usage, func(args []string) (string, error) { return "", run(args) }}
}

func (p *scriptRun) commands() map[string]command {
	all := p.objectCommands()
	maps.Copy(all, p.faultCommands())
	maps.Copy(all, p.assertionCommands())
	maps.Copy(all, p.switchCommands())
	maps.Copy(all, p.subscriberCommands())
	return all
}

// unexpectedFailures returns what went wrong although the script did not expect it.
func (p *scriptRun) unexpectedFailures() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	errs := append([]error{p.checkGaps(0, 0), p.checkOverlaps(0, 0)}, p.failures...)
	for f := range p.client.openConnections {
		errs = append(errs, p.client.disconnect(f))
	}
	for _, event := range p.events {
		if strings.Contains(event, "%!") {
			errs = append(errs, fmt.Errorf("a reason got the wrong details: %s", event))
		}
	}
	sections := map[string]int{}
	for _, f := range p.archive.Files {
		sections[f.Name]++
		if sections[f.Name] > p.sectionsCompared[f.Name] {
			errs = append(errs, fmt.Errorf("no command uses the section %q", f.Name))
		}
	}
	return errors.Join(errs...)
}

func TestREADMEListsEachCommand(t *testing.T) {
	readme := string(must(os.ReadFile("README.md")))
	for name, c := range (&scriptRun{}).commands() {
		if usage := strings.TrimSpace(name + " " + c.usage); !strings.Contains(readme, "`"+usage+"`") {
			t.Errorf("README.md lacks `%s`", usage)
		}
	}
}
