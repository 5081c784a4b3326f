package keepalived

import (
	"bytes"
	"fmt"
	"net/netip"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// lbFile is the lb.yaml that Convert writes. The fields of these types are declared in the order of the output.
type lbFile struct {
	Hosts []string `yaml:"hosts,flow"`
	VIPs  []*lbVIP `yaml:"vips"`
}

type lbVIP struct {
	Address             string         `yaml:"address"`
	Name                string         `yaml:"name,omitempty"`
	MovesWith           string         `yaml:"movesWith,omitempty"`
	Interfaces          []string       `yaml:"interfaces,flow,omitempty"`
	Hosts               []string       `yaml:"hosts,flow,omitempty"`
	Priorities          map[string]int `yaml:"priorities,flow,omitempty"`
	Preempt             bool           `yaml:"preempt,omitempty"`
	PreemptDelaySeconds int            `yaml:"preemptDelaySeconds,omitempty"`
	RequireHostChecks   bool           `yaml:"requireHostChecks,omitempty"`
	HostChecks          []action       `yaml:"hostChecks,omitempty"`
	Notify              []action       `yaml:"notify,omitempty"`
	OpenPorts           bool           `yaml:"openPorts,omitempty"`
	Frontends           frontendList   `yaml:"frontends,omitempty"`

	source address
	files  int // how many of the input files list this address
}

// action is an entry of hostChecks or of notify.
type action struct {
	Name            string   `yaml:"name,omitempty"`
	Interface       string   `yaml:"interface,omitempty"`
	Command         []string `yaml:"command,flow,omitempty"`
	States          []string `yaml:"states,flow,omitempty"`
	Background      bool     `yaml:"background,omitempty"`
	User            string   `yaml:"user,omitempty"`
	IntervalSeconds int      `yaml:"intervalSeconds,omitempty"`
	TimeoutSeconds  int      `yaml:"timeoutSeconds,omitempty"`
	Rise            int      `yaml:"rise,omitempty"`
	Fall            int      `yaml:"fall,omitempty"`
	Weight          int      `yaml:"weight,omitempty"`
	Hosts           []string `yaml:"hosts,flow,omitempty"`

	from *statement
}

// key returns a string that is the same for equal actions, whichever file they come from.
func (a action) key() string {
	a.from = nil
	return fmt.Sprintf("%#v", a)
}

type frontendList []frontend

// IsZero makes omitempty omit only a nil list. An empty list must be written, because it closes all ports of the VIP.
func (l frontendList) IsZero() bool { return l == nil }

type frontend struct {
	Port            int          `yaml:"port"`
	Protocol        string       `yaml:"protocol"`
	Scheduler       string       `yaml:"scheduler"`
	Forwarding      string       `yaml:"forwarding"`
	AffinitySeconds int          `yaml:"affinitySeconds,omitempty"`
	Backends        backends     `yaml:"backends"`
	HealthCheck     *healthCheck `yaml:"healthCheck,omitempty"`

	vip  netip.Addr
	from *statement
}

type backends struct {
	Kind           string         `yaml:"kind,omitempty"`
	Addresses      []string       `yaml:"addresses,flow,omitempty"`
	Port           int            `yaml:"port,omitempty"`
	Weights        map[string]int `yaml:"weights,flow,omitempty"`
	MaxConnections int            `yaml:"maxConnections,omitempty"`
}

type healthCheck struct {
	Type               string   `yaml:"type"`
	Port               int      `yaml:"port,omitempty"`
	Path               string   `yaml:"path,omitempty"`
	Host               string   `yaml:"host,omitempty"`
	ExpectedCodes      []string `yaml:"expectedCodes,flow,omitempty"`
	IntervalSeconds    int      `yaml:"intervalSeconds"`
	TimeoutSeconds     int      `yaml:"timeoutSeconds"`
	RetrySeconds       int      `yaml:"retrySeconds"`
	Rise               int      `yaml:"rise"`
	Fall               int      `yaml:"fall"`
	RemoveAfterSeconds int      `yaml:"removeAfterSeconds"`
	Quorum             int      `yaml:"quorum,omitempty"`
	WhenAllFail        string   `yaml:"whenAllFail,omitempty"`
	LastResort         []string `yaml:"lastResort,flow,omitempty"`
}

// result encodes lb.yaml, and validates it as fairlead-lb will. It also writes the problems as comments at the top of
// the file, so that they are not lost with the terminal output.
func (c *converter) result(file *lbFile) (*Result, error) {
	result := &Result{Notes: c.noteLines(), Problems: c.problems.lines()}
	if len(file.VIPs) == 0 {
		return result, nil
	}

	var text bytes.Buffer
	encoder := goyaml.NewEncoder(&text)
	encoder.SetIndent(2)
	encoder.CompactSeqIndent()
	if err := encoder.Encode(file); err != nil {
		return nil, fmt.Errorf("write lb.yaml: %w", err)
	}

	check := &lbyaml.Problems{File: "lb.yaml"}
	check.CheckConverted(text.Bytes(), file.origins().describe)
	if err := check.Err(); err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			result.Problems = append(result.Problems, strings.Map(yamlfile.Printable, line))
		}
	}

	for _, problem := range result.Problems {
		result.YAML = fmt.Appendf(result.YAML, "# NOT CONVERTED: %s\n", problem)
	}
	result.YAML = append(result.YAML, text.Bytes()...)
	return result, nil
}

// origins maps a path in lb.yaml, such as "vips[0].notify[1]", to the statement from which that part was converted.
type origins map[string]*statement

func (f *lbFile) origins() origins {
	out := origins{}
	for n, vip := range f.VIPs {
		path := fmt.Sprintf("vips[%d]", n)
		out[path] = vip.source.from
		for i, check := range vip.HostChecks {
			out[fmt.Sprintf("%s.hostChecks[%d]", path, i)] = check.from
		}
		for i, notify := range vip.Notify {
			out[fmt.Sprintf("%s.notify[%d]", path, i)] = notify.from
		}
		for i, frontend := range vip.Frontends {
			out[fmt.Sprintf("%s.frontends[%d]", path, i)] = frontend.from
		}
	}
	return out
}

// describe appends the file and line of the original statement to the path of a field in lb.yaml.
func (o origins) describe(path string) string {
	for part := path; part != ""; part = part[:max(0, strings.LastIndex(part, "."))] {
		if from := o[part]; from != nil {
			return fmt.Sprintf("%s (from %s)", path, from.place)
		}
	}
	return path
}
