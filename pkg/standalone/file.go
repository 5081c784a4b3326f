package standalone

import (
	"bytes"
	"context"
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
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/keepalived"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

// DefaultFiles are the default paths for Find. Users of the soft data-centre load balancer mount
// the second path.
var DefaultFiles = []string{"/etc/fairlead/lb.yaml", "/live/cfg/alive.yaml"}

// checkFileEvery is how often Follow reads the file. Polling also notices files that an editor or a
// mounted ConfigMap replaces.
const checkFileEvery = time.Second

// settleTime is how long a changed file must stay the same before Follow uses it. The first half of a file that is being
// written can be valid, and would remove the VIPs of the second half.
const settleTime = 250 * time.Millisecond

// Content is a file that was read.
type Content struct {
	*lbyaml.HostFile
	Path string
	// Notes name the settings without effect, or with another than people may expect.
	Notes []string
	// Digest is equal on two hosts if their files mean the same. Interfaces and the sources of sessions
	// do not count, because each host has its own.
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
	return "", fmt.Errorf("no configuration file found at %s. Create one (see docs/tasks/standalone.md), or specify its "+
		"path with --config", strings.Join(paths, " or "))
}

// Read reads an lb.yaml or an alive.yaml. The error lists all mistakes.
func Read(path string) (*Content, error) {
	raw, err := load(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration file: %w", err)
	}
	return parse(path, raw)
}

// load reads a file, but no more than is needed to refuse it for its size.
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
	if !isAlive { // Alive has these notes, with the lines of its file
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

// Follow reads the file every second, and at each signal, until the context ends. Follow calls use
// with each new content, and with nil if the file has become invalid: the last valid content then
// stays in force. After a signal the log says what became of the file in any case.
func Follow(ctx context.Context, last *Content, reload <-chan os.Signal, use func(*Content)) {
	follow(ctx, last, reload, load, use)
}

func follow(ctx context.Context, last *Content, reload <-chan os.Signal, read func(string) ([]byte, error), use func(*Content)) {
	logger := klog.FromContext(ctx).WithValues("file", last.Path)
	seen := last.raw
	var refused *Content // for its commands, which can be mended without a change of the file
	clock := tick.From(ctx)
	for {
		signalled := false
		select {
		case <-ctx.Done():
			return
		case <-clock.Next(checkFileEvery):
		case <-reload:
			logger.Info("Reloading the configuration file after SIGHUP")
			signalled = true
		}
		raw, err := read(last.Path)
		isMended := refused != nil && refused.checkReplaces(last) == nil
		if bytes.Equal(textOrError(raw, err), seen) && !isMended && !signalled {
			continue
		}
		raw, err = readSettled(ctx, last.Path, raw, read)
		if ctx.Err() != nil {
			return
		}
		seen = textOrError(raw, err)
		refused = nil
		var content *Content
		if err == nil {
			content, err = parse(last.Path, raw)
		}
		if err == nil {
			err = content.checkReplaces(last)
		}
		if err != nil {
			refused = content
			content = nil
			logger.Error(err, "Cannot reload the configuration file, keeping the last valid configuration")
		} else {
			last = content
			logger.Info("Reloaded the configuration file", "vips", len(content.VIPs))
			for _, note := range content.Notes {
				logger.Info(note)
			}
		}
		use(content)
	}
}

// textOrError lets a file that cannot be read count as changed only once. An editor may be replacing it.
func textOrError(raw []byte, err error) []byte {
	if err != nil {
		return []byte(err.Error())
	}
	return raw
}

// readSettled reads a file until two reads in a row are equal. previous is the result of the first.
func readSettled(ctx context.Context, path string, previous []byte, read func(string) ([]byte, error)) ([]byte, error) {
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(settleTime):
		}
		raw, err := read(path)
		if bytes.Equal(raw, previous) {
			return raw, err
		}
		previous = raw
	}
}

// checkReplaces returns an error if a valid file must not replace the one in force. A file may leave this host out, which
// hands its VIPs to the other hosts. If it has none of these either, a typo in hosts would leave the VIPs without a holder.
func (c *Content) checkReplaces(last *Content) error {
	known, _ := localAddresses() // without them, the hosts of the last file decide
	for _, host := range last.Hosts {
		known = append(known, host.Addresses...)
	}
	if !c.ListsHost(known) {
		return fmt.Errorf("%s: the field \"hosts\" contains neither this host nor any host of the running configuration. Correct the addresses",
			filepath.Base(c.Path))
	}
	return c.checkCommandsBeyond(last.HostFile)
}
