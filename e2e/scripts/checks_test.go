package scripts

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/fairlead/fairlead/pkg/model"
)

func (p *scriptRun) assertionCommands() map[string]command {
	return map[string]command{
		"after": silentCommand("TIME", func(args []string) error {
			d, err := time.ParseDuration(args[0])
			p.advanceTime(d)
			return err
		}),
		"client":     silentCommand("[FRONTEND...]", p.startClient),
		"answers":    silentCommand("FRONTEND", p.expectAnswer),
		"connect":    silentCommand("FRONTEND...", p.connect),
		"disconnect": silentCommand("FRONTEND...", p.disconnect),
		"gap":        p.durationCommand(func(least, most time.Duration) error { return p.checkGaps(least, most) }),
		"overlap":    p.durationCommand(func(least, most time.Duration) error { return p.checkOverlaps(least, most) }),
		"holder":     silentCommand("ADDRESS [NODE...]", func(args []string) error { return p.expectNodes(args, p.holders) }),
		"ways":       silentCommand("ADDRESS [NODE...]", func(args []string) error { return p.expectNodes(args, p.nextHopNodes) }),
		"print":      {"WHAT...", p.print},
		"show":       silentCommand("WHAT...", p.show),
	}
}

// parseFrontend reads ADDRESS:PORT or ADDRESS:PORT/UDP.
func parseFrontend(text string) (model.Frontend, error) {
	text, protocol, _ := strings.Cut(text, "/")
	at, err := netip.ParseAddrPort(text)
	return model.Frontend{Addr: at.Addr(), Port: at.Port(), Proto: cmp.Or(model.Protocol(protocol), model.TCP)}, err
}

func (p *scriptRun) expectAnswer(args []string) (err error) {
	f := must(parseFrontend(args[0]))
	p.locked(func() { err = p.request(f) })
	return err
}

// startClient replaces the frontends that the client asks all the time. It returns when the client
// would believe an announcement.
func (p *scriptRun) startClient(args []string) (err error) {
	p.locked(func() {
		err = p.checkGaps(0, 0)
		clear(p.client.gaps)
		for _, text := range args {
			f := must(parseFrontend(text))
			p.client.gaps[f], err = &outageTimer{}, errors.Join(err, p.request(f))
		}
	})
	p.advanceTime(lockTime)
	return err
}

// durationCommand makes a command with an upper limit, and perhaps a lower one.
func (p *scriptRun) durationCommand(take func(least, most time.Duration) error) command {
	return command{"MAX [MIN]", func(args []string) (longest string, err error) {
		most, least := must(time.ParseDuration(args[0])), must(time.ParseDuration(append(args, "0")[1]))
		p.locked(func() {
			for f, s := range p.client.gaps {
				longest += fmt.Sprintf("%s: gap %v, overlap %v\n", f.Name(), s.longest, cmp.Or(p.client.overlaps[f.Addr], &outageTimer{}).longest)
			}
			err = take(least, most)
		})
		return longest, err
	}}
}

// checkAndReset returns an error unless the longest outage is within limits and has ended. The next one counts anew.
func (s *outageTimer) checkAndReset(what string, least, most time.Duration) error {
	last := *s
	*s = (outageTimer{})
	switch {
	case last.longest > most || last.longest < least:
		return fmt.Errorf("%s for %v (%s), want %v to %v", what, last.longest, last.longestCause, least, most)
	case last.current > 0:
		return fmt.Errorf("%s even now", what)
	}
	return nil
}

func (w *world) checkGaps(least, most time.Duration) (err error) {
	for f, gap := range w.client.gaps {
		err = errors.Join(err, gap.checkAndReset(f.Name()+" had no answer", least, most))
	}
	return err
}

// checkOverlaps applies the lower limit only to the addresses that the client asks.
func (w *world) checkOverlaps(least, most time.Duration) (err error) {
	asked := map[netip.Addr]time.Duration{}
	for f := range w.client.gaps {
		asked[f.Addr] = least
	}
	for addr, overlap := range w.client.overlaps {
		err = errors.Join(err, overlap.checkAndReset(addr.String()+" had two holders", asked[addr], most))
	}
	return err
}

func (w *world) holders(addr netip.Addr) []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.answersARPFor(addr) })
}

func (p *scriptRun) expectNodes(args []string, find func(netip.Addr) []*node) error {
	var names []string
	p.locked(func() {
		for _, n := range find(netip.MustParseAddr(args[0])) {
			names = append(names, n.name)
		}
	})
	if !slices.Equal(names, args[1:]) {
		return fmt.Errorf("the nodes are %v", names)
	}
	return nil
}

// show compares the result of print with the next section that has the arguments as its name.
func (p *scriptRun) show(args []string) error {
	got, err := p.print(args)
	if err != nil {
		return err
	}
	name := strings.Join(args, " ")
	skip := p.sectionsCompared[name]
	p.sectionsCompared[name]++
	for i, f := range p.archive.Files {
		if f.Name != name {
			continue
		}
		skip--
		if skip >= 0 {
			continue
		}
		if *update {
			p.archive.Files[i].Data = []byte(got)
		} else if diff := gocmp.Diff(strings.Split(string(f.Data), "\n"), strings.Split(got, "\n")); diff != "" {
			return fmt.Errorf("(-want +got):\n%s", diff)
		}
		return nil
	}
	if !*update {
		return fmt.Errorf("the script lacks a section %q: run the test with -update, and read the result", name)
	}
	p.archive.Files = append(p.archive.Files, txtar.File{Name: name, Data: []byte(got)})
	return nil
}
