package track

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/keepalived"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// These are parts of the regular expressions that recognize a shell command which stops keepalived.
const (
	commandStart = `(?m)(^|[;&|(){])[ \t]*((then|else|do|sudo|exec)[ \t]+)*([\w./-]*/)?`
	fatalOptions = `( +-(9|15|(SIG)?(KILL|TERM)|[fqwx]))*`
	stopsUnit    = `systemctl( +-[-\w]+)* +(stop|kill)( +[-\w.]+)* +keepalived(\.service)?|(service +)?keepalived +stop`
	killsByName  = `(killall|pkill)` + fatalOptions + ` +keepalived`
	killsByPID   = `kill` + fatalOptions + ` +"?(\$\(|\x60)((pidof|pgrep) +keepalived|cat +\S*/keepalived\.pid)`
	wordEnd      = `($|[\s;&|)>\x60])`
	// scriptEnd matches the rest of a script after its last command: the command's arguments, followed only by the ends
	// of blocks, such as "fi" or "}". It also accepts underscores, because the function findStop first replaces
	// comments and quoted text with underscores.
	scriptEnd = `[^\n;|]*([\s;_})]|fi\b|el(se|if)\b(?s:.*)\bfi\b)*\z`
)

var (
	stopCommand = regexp.MustCompile(commandStart + "(" + stopsUnit + "|" + killsByName + "|" + killsByPID + ")" + wordEnd)
	// mereText matches comments, quoted text and here-documents.
	mereText = regexp.MustCompile(`(?m)(^|[ \t])#.*|'[^']*'|"(\\.|[^"\\])*"|<<-? *['"]?[A-Z]+(?s:.*?)^\t*[A-Z]+$`)
	// nameOrPath matches the name of a process, a unit or a file.
	nameOrPath = regexp.MustCompile(`[A-Za-z/][\w./-]+`)
	// exitCommand finds the status with which a script or a function ends.
	exitCommand = regexp.MustCompile(`\b(?:exit|return)[ \t]+([^\s;]+)`)
	// finalKill matches a command that kills keepalived and is the last command of a script, so that its exit status
	// becomes the script's. Unlike "systemctl stop", a kill command fails if keepalived is not running. Such a script
	// therefore still reports a failure to fairlead-lb.
	finalKill = regexp.MustCompile(`\A` + commandStart + "(" + killsByName + "|" + killsByPID + ")" + scriptEnd)
)

// Stop describes a script that was written to stop keepalived. Such a script still runs without an error, so the user
// would not otherwise notice that it no longer moves the VIP.
type Stop struct {
	// Script identifies the script in messages. It has the position of the command in lb.yaml, and the script's path.
	Script string
	// Certain is true if failover is certain not to work: the script is a host check, and when it detects a failure,
	// neither its exit status nor another check would move the VIP.
	Certain bool
}

// FindStops returns the scripts of this host that stop keepalived, or seem to.
func FindStops(file *lbyaml.HostFile, own []netip.Addr) (stops []Stop) {
	// Both maps are keyed by Command.Place, the position of a check in the file.
	movesByFailing := map[string]bool{}
	vipsOf := map[string][]lbyaml.Failover{}
	for _, failover := range failoversOf(file, own) {
		for _, check := range failover.Checks {
			if command := check.Probe.Command; command != nil {
				movesByFailing[command.Place] = mayMove(failover, check.Weight)
				vipsOf[command.Place] = append(vipsOf[command.Place], failover)
			}
		}
	}

	for _, command := range Commands(file, own) {
		moves, isCheck := movesByFailing[command.Place]
		program, _ := findProgram(command.Args[0]) // CheckCommands reports the error
		for _, path := range append(scriptsOf(command.Args), program) {
			text, isScript := readScript(path)
			if !isScript {
				continue
			}

			runsStop, thenFails := findStop(text)
			if runsStop || keepalived.StopPattern.MatchString(text) {
				needsScript := func(vip lbyaml.Failover) bool { return !hasCheckOfSameServer(vip, text) }
				movesVIPs := thenFails && moves
				stillWorks := movesVIPs || !slices.ContainsFunc(vipsOf[command.Place], needsScript)
				stops = append(stops, Stop{Script: fmt.Sprintf("%s: %s", command.Place, path), Certain: isCheck && runsStop && !stillWorks})
			}
		}
	}
	return stops
}

// findStop reports whether a shell script has a command that stops keepalived, and whether it may then exit with a failure.
func findStop(script string) (runsStop, thenFails bool) {
	code := mereText.ReplaceAllStringFunc(script, func(text string) string {
		if isCommand := strings.HasPrefix(text, `"$(`) && strings.HasSuffix(text, `)"`); isCommand {
			return text
		}
		return " _"
	})
	stop := stopCommand.FindStringIndex(code)
	if stop == nil {
		return false, false
	}
	if finalKill.MatchString(code[stop[0]:]) {
		return true, true
	}
	exit := exitCommand.FindStringSubmatch(code[stop[1]:])
	return true, exit != nil && exit[1] != "0"
}

// hasCheckOfSameServer reports whether another host check of the VIP watches the same server as the given script, and
// so would move the VIP when that server fails. It recognizes only a plain command, such as "pidof nginx", whose last
// argument also appears in the script.
func hasCheckOfSameServer(failover lbyaml.Failover, script string) bool {
	names := nameOrPath.FindAllString(mereText.ReplaceAllString(script, " "), -1)
	for _, check := range failover.Checks {
		command := check.Probe.Command
		if command == nil || len(command.Args) < 2 || !mayMove(failover, check.Weight) {
			continue
		}
		program, err := findProgram(command.Args[0])
		_, isScript := readScript(program)
		isPlain := err == nil && !isScript && len(scriptsOf(command.Args)) == 0
		if isPlain && slices.Contains(names, command.Args[len(command.Args)-1]) {
			return true
		}
	}
	return false
}

// mayMove reports whether the failure of a check can move the VIP away from its preferred host. A check without a
// weight (0) always can. A check with a weight can only if preemption is on and the weight exceeds the gap between the
// two highest priorities, because with equal priorities the holder keeps the VIP.
func mayMove(failover lbyaml.Failover, weight int) bool {
	if weight == 0 {
		return true
	}
	priorities := slices.Sorted(maps.Values(failover.Priorities))
	slices.Reverse(priorities)
	isTooFar := len(priorities) > 1 && priorities[0]-priorities[1] >= max(weight, -weight)
	return failover.Preempt && !isTooFar
}
