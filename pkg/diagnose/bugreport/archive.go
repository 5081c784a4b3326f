// Package bugreport writes the archive of kubectl fairlead report. It redacts whatever may be a password
// or a token. The package reads nothing itself, and does not hide names and addresses.
package bugreport

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/model/printable"
)

// Topic is the topic of the NodeQuery that asks a speaker for its part of a bug report. The answer has the type Node.
const Topic = "Report"

// Node is what a speaker knows about its node.
type Node struct {
	// Files maps a file name to the text to store under that name in the report, such as the node's table of VIPs.
	Files map[string]string `json:"files"`
}

// directory is the top-level directory inside the archive.
const directory = "fairlead-report"

// Contents lists the files in an archive, and what could not be read.
type Contents struct {
	Files  []string `json:"files"`
	Unread []string `json:"unread,omitempty"`
}

// Archive is a compressed tar file. Several goroutines may add to it.
type Archive struct {
	mu       sync.Mutex
	zipper   *gzip.Writer
	files    *tar.Writer
	now      time.Time
	secrets  *secrets
	contents Contents
	err      error // the first write error
}

// New begins an archive.
func New(w io.Writer, now time.Time) *Archive {
	zipper := gzip.NewWriter(w)
	return &Archive{zipper: zipper, files: tar.NewWriter(zipper), now: now, secrets: newSecrets()}
}

// AddList adds a list of objects as objects/RESOURCE.yaml. The passwords found in these objects are also redacted from
// files that are added later, and the objects' names are protected from redaction. So add objects before events and
// logs.
func (a *Archive) AddList(resource string, list runtime.Object) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var documents []string
	objects, err := a.secrets.redactList(list)
	for _, object := range objects {
		replaceTexts(object.Object, printable.Text) // the YAML encoder rejects some control characters
		text, errText := yaml.Marshal(object.Object)
		documents = append(documents, string(text))
		err = errors.Join(err, errText)
	}
	if err != nil {
		a.addUnread(resource, err)
	}
	a.add("objects/"+resource+".yaml", strings.Join(documents, "---\n"))
}

// AddText adds a file.
func (a *Archive) AddText(name, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.add(name, a.secrets.redact(text, ""))
}

// AddSummary adds a file that may quote the objects of any namespace, and so redacts the secret values of them all.
func (a *Archive) AddSummary(name, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.add(name, a.secrets.redact(text, slices.Collect(maps.Keys(a.secrets.values))...))
}

// AddUnread records that something could not be read.
func (a *Archive) AddUnread(what string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.addUnread(what, err)
}

func (a *Archive) addUnread(what string, err error) {
	a.contents.Unread = append(a.contents.Unread, printable.Line(a.secrets.redact(what+": "+err.Error(), "")))
}

func (a *Archive) add(name, text string) {
	// A speaker chooses the names of its files, so make sure that the name stays inside the directory.
	name = path.Clean("/" + printable.Line(name))[1:]
	safe := printable.Text(text)
	if a.err == nil {
		a.err = a.files.WriteHeader(&tar.Header{
			Name: directory + "/" + name, Mode: 0o644, Size: int64(len(safe)), ModTime: a.now,
		})
	}
	if a.err == nil {
		_, a.err = io.WriteString(a.files, safe)
	}
	a.contents.Files = append(a.contents.Files, name)
}

// Close adds the list of what could not be read, and ends the archive.
func (a *Archive) Close() (Contents, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	slices.Sort(a.contents.Unread)
	if len(a.contents.Unread) > 0 {
		a.add("unread.txt", strings.Join(a.contents.Unread, "\n")+"\n")
	}
	slices.Sort(a.contents.Files)
	if a.err == nil {
		a.err = errors.Join(a.files.Close(), a.zipper.Close())
	}
	if a.err != nil {
		return a.contents, fmt.Errorf("write the archive: %w", a.err)
	}
	return a.contents, nil
}
