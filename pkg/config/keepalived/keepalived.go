// Package keepalived converts the keepalived.conf(5) of one or more hosts to one lb.yaml. It does the same for an
// alive.yaml, which contains fragments of keepalived.conf.
//
// The conversion marks each statement that it reads, and reports all others, so an unknown keyword is never dropped
// silently. The package runs no commands, and does not check that the programs, users and interfaces in the files
// exist.
package keepalived

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// File is the keepalived.conf of one host.
type File struct {
	Path string
	Text []byte
	// ConfigID selects the lines that begin with @, as keepalived's --config-id does.
	ConfigID string
}

// Includes finds and opens the files that include statements name.
type Includes interface {
	Glob(pattern string) ([]string, error)
	Stat(path string) (fs.FileInfo, error)
	Open(path string) (fs.File, error)
}

// Input is what Convert reads. All files together, with their includes, must fit lbyaml.FileLimit.
type Input struct {
	Files []File
	// Hosts has one address for each host, in the order of Files, followed by the hosts that have no file. It may be
	// empty if the files contain unicast addresses.
	Hosts    []netip.Addr
	Includes Includes
}

// Result is a converted configuration. Each problem names the file and the line of its cause.
type Result struct {
	// YAML is the text of lb.yaml. It is valid if there are no problems, and empty if the files have no usable VIP.
	YAML []byte
	// Notes list settings that fairlead-lb does not need, and small differences in behaviour.
	Notes []string
	// Problems list the settings that could not be converted, and need a decision by the user.
	Problems []string
}

// converter is the state of one conversion.
type converter struct {
	// advice asks the user to do something, notes only inform, and problems are settings that could not be converted.
	advice, notes, problems findings
	// differences lists the rows of the table "Differences" in docs/reference/keepalived.md that apply to the files.
	// needless holds the keywords that were omitted as unnecessary. The method noteLines prints one combined note for
	// each of these two fields.
	differences []string
	needless    map[string]bool
	// output tracks the size of the generated lb.yaml, in order to limit it. The result can be much larger than the
	// input, because lb.yaml repeats a definition wherever it is used.
	output budget
	// fragments is true if the text comes from an alive.yaml, whose syntax differs (see alive_syntax.go).
	fragments bool
}

// Convert converts the files to one lb.yaml. It returns an error if they cannot be parsed, or if the hosts' addresses
// cannot be determined.
func Convert(in Input) (*Result, error) {
	c := &converter{}
	var input budget
	var configs []*config
	for _, file := range in.Files {
		root, err := c.parse(file, in.Includes, &input)
		if err != nil {
			return nil, err
		}
		if !root.has("vrrp_instance") {
			return nil, errors.Join(c.problems.asError(),
				fmt.Errorf("%s has no vrrp_instance. Specify a keepalived.conf that defines a VIP, and also copy the files "+
					"that it includes", file.Path))
		}
		configs = append(configs, c.readConfig(root))
	}

	hosts, err := c.findHosts(configs, in.Hosts)
	if err != nil {
		return nil, errors.Join(c.problems.asError(), err)
	}

	out := &lbFile{Hosts: hosts, VIPs: c.mergeGroups(configs, hosts)}
	c.addFrontends(out, configs)
	if err := c.output.err(); err != nil {
		return nil, fmt.Errorf("the result is too large: %w", err)
	}

	for _, config := range configs {
		c.reportUnread(config.root)
	}
	return c.result(out)
}

// budget counts bytes and values, to check them against lbyaml.FileLimit.
type budget struct{ bytes, values int }

func (b *budget) spend(words ...string) {
	b.values += len(words)
	for _, word := range words {
		b.bytes += len(word)
	}
}

func (b *budget) err() error {
	limit := lbyaml.FileLimit
	if b.bytes > limit.MiB<<20 || b.values > limit.Values {
		return fmt.Errorf("the limit is %d MiB and %d values", limit.MiB, limit.Values)
	}
	return nil
}
