package standalone

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/keepalived"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// DefaultFiles are the paths at which fairlead-lb looks for its configuration file by default. The second path is for
// users who migrate from the "soft data-centre load balancer", whose configuration file alive.yaml is mounted there.
var DefaultFiles = []string{"/etc/fairlead/lb.yaml", "/live/cfg/alive.yaml"}

// ExampleFile is where the packages install an example of lb.yaml (packaging/nfpm.yaml).
const ExampleFile = "/usr/share/fairlead-lb/lb.example.yaml"

// Content is a parsed configuration file.
type Content struct {
	*lbyaml.HostFile
	Path string
	// Notes are warnings about settings that have no effect, or a different effect than users may expect.
	Notes []string
	// Digest is a hash that is equal on two hosts if their files are equivalent. It leaves out interface names and the
	// source addresses of BGP sessions, because these may differ between hosts.
	Digest string

	raw []byte
}

// Find returns the first existing path.
func Find(paths []string) (string, error) {
	for _, path := range paths {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return path, nil
		}
	}
	return "", fmt.Errorf("no configuration file found at %s. Create one, or specify its path with --config. "+
		"The deb and the rpm install a commented example as %s", strings.Join(paths, " or "), ExampleFile)
}

// Read reads an lb.yaml or an alive.yaml. If the file is invalid, the error lists all of its problems.
func Read(path string) (*Content, error) {
	raw, err := load(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration file: %w", err)
	}
	return parse(path, raw)
}

// load reads a file. It stops just beyond the size limit, so that an oversized file is rejected without being read
// completely.
func load(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	return lbyaml.FileLimit.Load(file)
}

func parse(path string, raw []byte) (*Content, error) {
	content := &Content{Path: path, raw: raw}
	name := filepath.Base(path)
	text := raw
	isAlive := keepalived.IsAlive(raw)
	if isAlive {
		converted, notes, err := keepalived.Alive(name, raw)
		if err != nil {
			return nil, err
		}
		content.Notes, text = notes, converted
	}

	var err error
	content.HostFile, err = lbyaml.ParseHostFile(name, text)
	if err != nil {
		return nil, err
	}
	// Take the parser's notes only for a real lb.yaml. For an alive.yaml, keepalived.Alive has already returned the
	// same notes, with the line numbers of the original file.
	if !isAlive {
		content.Notes = content.HostFile.Notes
	}

	content.Digest, err = digest(*content.HostFile)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return content, nil
}

func digest(file lbyaml.HostFile) (string, error) {
	vips := make([]*v1alpha1.VIP, len(file.VIPs))
	for i, vip := range file.VIPs {
		vips[i] = vip.DeepCopy()
		vips[i].Spec.Interfaces = nil
	}
	file.VIPs = vips

	file.Peers = slices.Clone(file.Peers)
	for i, peer := range file.Peers {
		file.Peers[i] = peer.DeepCopy()
		spec := &file.Peers[i].Spec
		spec.SourceAddress, spec.SourceInterface = "", ""
		for j, router := range spec.Addresses {
			address, _, _ := strings.Cut(string(router), "%")
			spec.Addresses[j] = v1alpha1.RouterAddress(address)
		}
	}

	meaning, err := json.Marshal(file)
	sum := sha256.Sum256(meaning)
	return hex.EncodeToString(sum[:4]), err
}
