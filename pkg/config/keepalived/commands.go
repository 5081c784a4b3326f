package keepalived

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// tracker is a vrrp_script or vrrp_track_process block. keepalived runs such a block only if a vrrp_instance refers to
// it. So the block is converted lazily, when the function in the field check is first called.
type tracker struct {
	from  *statement
	check func() action
}

const onlyTheFirst = "this duplicate is not converted, because keepalived uses only the first occurrence"

var weightBounds = bounds{-254, 254, 0}

func (f *config) findTrackers(keyword string, read func(*statement) action) map[string]*tracker {
	trackers := map[string]*tracker{}
	for _, s := range f.root.byKeyword[keyword] {
		name := s.takeValue(0)
		if trackers[name] != nil {
			f.skip(s, onlyTheFirst)
			continue
		}
		trackers[name] = &tracker{from: s, check: sync.OnceValue(func() action { return read(s) })}
	}
	return trackers
}

func (f *config) skipUntracked() {
	for _, s := range slices.Concat(f.root.byKeyword["vrrp_script"], f.root.byKeyword["vrrp_track_process"]) {
		if !s.read && !s.reported {
			f.skip(s, "omitted because no vrrp_instance tracks it")
		}
	}
}

// readScript converts a vrrp_script block. It leaves missing numbers at 0, because lb.yaml has the same defaults as
// keepalived.
func (f *config) readScript(s *statement) action {
	script := s.take("script")
	if script == nil {
		f.skip(s, "this vrrp_script block is not converted, because it has no \"script\" line. keepalived also ignores it")
		return action{}
	}

	timeout := f.number(s.take("timeout"), bounds{0, 3600, 0})
	if s.has("timeout") {
		// An explicit timeout of 0 means 1 s in keepalived. In lb.yaml, 0 would make the timeout as long as the check's
		// interval, so write 1 instead.
		timeout = max(timeout, 1)
	}

	return action{
		Command:         f.readCommand(script),
		User:            f.userOrDefault(script, takeUser(s.take("user"), 0)),
		IntervalSeconds: f.number(s.take("interval"), bounds{0, 3600, 0}),
		TimeoutSeconds:  timeout,
		Rise:            f.number(s.take("rise"), bounds{0, 100, 0}),
		Fall:            f.number(s.take("fall"), bounds{0, 100, 0}),
		Weight:          f.number(s.take("weight"), weightBounds),
		from:            script,
	}
}

func (f *config) readProcess(s *statement) action {
	process := s.take("process")
	if process.takeValue(0) == "" {
		f.skip(s, "this vrrp_track_process block is not converted, because it has no \"process\" line. keepalived also ignores it")
		return action{}
	}
	if process.takeValue(0) == "keepalived" {
		f.problems.add(process, watchesKeepalived)
	}

	pattern := regexp.QuoteMeta(strings.Join(process.takeValues(), " "))
	command := []string{"pgrep", "-x", pattern}
	fullCommand := s.take("full_command")
	if len(process.values) > 1 {
		command = []string{"pgrep", "-x", "-f", pattern}
	} else if fullCommand != nil {
		command = []string{"pgrep", "-f", "^" + pattern + "( |$)"}
	}

	quorum := s.take("quorum")
	if f.number(quorum, bounds{1, 65535, 1}) > 1 {
		f.problems.add(quorum, "a minimum number of processes (quorum) is not supported, so the converted check passes as long as one process "+
			"runs. Replace the check with a command that counts the processes")
	}

	f.advice.add(process, "the converted check runs pgrep once per second. Make sure that pgrep is installed on all hosts")
	return action{Command: command, Weight: f.number(s.take("weight"), weightBounds), from: process}
}

// readTracked returns the checks of an instance or a sync group.
func (f *config) readTracked(s *statement) (checks []action) {
	for _, entry := range f.takeTracked(s, "track_interface") {
		if s.keyword == "vrrp_instance" && entry.keyword == s.take("interface").takeValue(0) {
			f.skip(entry, "this track_interface entry is not converted, because it is the vrrp_instance's own interface. keepalived also ignores it")
			continue
		}
		checks = f.appendCheck(checks, entry, action{Interface: entry.keyword, from: entry}, false)
	}
	for _, entry := range f.takeTracked(s, "track_script") {
		checks = f.appendTracker(checks, entry, f.scripts[entry.keyword])
	}
	for _, entry := range f.takeTracked(s, "track_process") {
		checks = f.appendTracker(checks, entry, f.processes[entry.keyword])
	}
	return checks
}

// takeTracked returns the entries of a track_* block, such as track_script. It skips those that keepalived ignores.
func (f *config) takeTracked(s *statement, keyword string) (entries []*statement) {
	seen := map[string]bool{}
	for _, entry := range s.takeEntries(keyword) {
		hasWeight := len(entry.values) > 1 && entry.values[0] == "weight"
		switch {
		case seen[entry.keyword]:
			f.skip(entry, onlyTheFirst)
		case len(entry.values) > 0 && !hasWeight:
			f.skip(entry, "this entry is not converted, because keepalived only accepts the format \"NAME\" or \"NAME weight NUMBER\"")
		default:
			seen[entry.keyword] = true
			entries = append(entries, entry)
		}
	}
	return entries
}

func (f *config) appendTracker(checks []action, entry *statement, t *tracker) []action {
	if t == nil || t.from.order > entry.order {
		f.skip(entry, "this entry is not converted, because the check that it refers to is not defined earlier in the file. "+
			"keepalived also ignores it")
		return checks
	}
	t.from.read = true
	check := t.check()
	if check.Command == nil {
		return checks
	}
	check.Name = lbName(entry.keyword)
	reversed := t.from.take("weight").takeValue(1) == "reverse"
	return f.appendCheck(checks, entry, check, reversed)
}

// appendCheck applies the options of a track_* entry, as in "NAME weight 10 reverse", to a check, and appends the
// check.
func (f *config) appendCheck(checks []action, entry *statement, check action, reversed bool) []action {
	if slices.Index(entry.values, "weight") == 0 {
		check.Weight = f.numberAt(entry, 1, weightBounds)
		if direction := entry.takeValue(2); direction != "" {
			reversed = direction == "reverse"
		}
	}
	if reversed {
		f.problems.add(entry, "the option \"reverse\" is not supported. In lb.yaml, add an entry to \"hostChecks\" with a command that returns "+
			"the opposite exit status")
		return checks
	}
	return append(checks, check)
}

// readNotify returns the notify commands of an instance or a sync group. As in keepalived, the command of the generic
// keyword "notify" runs last, and is the only one that receives arguments.
func (f *config) readNotify(block *statement, arguments ...string) (actions []action) {
	for _, keyword := range []string{"notify_master", "notify_backup", "notify_fault", "notify_stop", "notify"} {
		for i, s := range block.takeAll(keyword) {
			if i > 0 {
				f.skip(s, onlyTheFirst)
				continue
			}

			notify := action{Command: f.readCommand(s), User: f.userOrDefault(s, takeUser(s, 1)), Background: true, from: s}
			if notify.Command == nil {
				continue
			}
			if user := s.takeValue(1); user != "" && user != "root" {
				f.advice.add(s, "%q is treated as a user name, as in keepalived. "+
					"If you meant an argument, put the whole command in quotes", yamlfile.Shorten(user))
			}

			if state, single := strings.CutPrefix(keyword, "notify_"); single {
				notify.States = []string{strings.ToUpper(state)}
			} else {
				notify.Command = append(notify.Command, arguments...)
			}
			actions = append(actions, notify)
		}
	}
	return actions
}

// operatorPattern matches a shell operator such as |, && or >, which has no effect because commands run without a
// shell.
var operatorPattern = regexp.MustCompile(`^(\|\|?|&&?|\S*;|[12&]?>\S*)$`)

// StopPattern matches the usual commands with which a script stops keepalived in order to trigger a failover.
var StopPattern = regexp.MustCompile(`(?m)^[^#\n]*\b((stop|killall|pkill)( +-\w+)* +keepalived|keepalived +stop)\b`)

// watchPattern matches the usual commands with which a check tests whether keepalived itself is running.
var watchPattern = regexp.MustCompile(`\b(pidof|pgrep|is-active|status|(killall|pkill) +-0)( +-[-\w]+)* +keepalived(\.service)?($|[\s"';])`)

const watchesKeepalived = "this check tests whether keepalived is running, so it will always fail after the migration. Remove the check"

// readCommand splits the first value of a statement into a program and its arguments. After a problem it returns nil.
func (f *config) readCommand(s *statement) []string {
	written := s.takeValue(0)
	// keepalived 2.2 resolves backslash escapes twice: first in the whole line, and then in each word of the command.
	// This is the first pass, and the second follows below.
	text := strings.TrimSpace(unescape(written))
	if strings.Contains(written, `\`) {
		f.advice.add(s, "backslashes in the command were unescaped twice, as in keepalived 2.2. "+
			"Newer versions unescape them once, so verify the converted command")
	}

	// keepalived runs a command such as "</dev/tcp/127.0.0.1/80" in a shell. Use bash, because only bash supports
	// /dev/tcp.
	if strings.HasPrefix(text, "<") {
		return []string{"/bin/bash", "-c", text}
	}

	words, err := splitWords(text, `"'`)
	if err != nil {
		f.reject(s, "%v", err)
		return nil
	}
	if len(words) == 0 {
		f.reject(s, "the command is empty. Specify a program")
		return nil
	}

	if i := slices.IndexFunc(words, operatorPattern.MatchString); i >= 0 {
		f.advice.add(s, `%q is passed as a plain argument, as in keepalived 2. To use a shell, set command to [/bin/sh, -c, "…"]`,
			yamlfile.Shorten(words[i]))
	}
	if s.keyword == "script" && watchPattern.MatchString(text) {
		f.problems.add(s, watchesKeepalived)
	} else if StopPattern.MatchString(text) {
		f.problems.add(s, "this script stops keepalived to trigger a failover, which has no effect on fairlead-lb. "+
			"Make the script exit with status 1 instead, and use it as a host check without a weight")
	}

	for i, word := range words {
		words[i] = unescape(word)
	}
	return words
}

// takeUser returns USER or USER:GROUP from the values of a statement, starting at index.
func takeUser(s *statement, index int) string {
	user := s.takeValue(index)
	if group := strings.TrimPrefix(s.takeValue(index+1), ":"); group != "" {
		return user + ":" + group
	}
	return user
}

func (f *config) userOrDefault(command *statement, user string) string {
	user = cmp.Or(user, f.scriptUser)
	if user == "" && f.global("enable_script_security") != nil {
		f.advice.addAt(command.place, "the command will run as user keepalived_script, because enable_script_security is set. "+
			"If that user does not exist on the hosts, remove the command (keepalived did not run it either) or set a different user")
		return "keepalived_script"
	}
	if user == "" {
		f.differs("a script without a user (it runs as root)")
	}
	return user
}
