package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/format"
	"io/fs"
	"os"
	"os/exec"
	"strings"
)

// tree has the text files of the repository by their paths. Edits change only text until write is called.
type tree struct {
	text     map[string]string
	original map[string]string
}

// readTree reads all text files that git does not ignore.
func readTree() (tree, error) {
	list := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	list.Stderr = os.Stderr
	names, err := list.Output()
	if err != nil {
		return tree{}, fmt.Errorf("cannot list the files. Run this command in a git clone: %w", err)
	}
	t := tree{text: map[string]string{}, original: map[string]string{}}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		if info, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			continue
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return tree{}, err
		}
		if !bytes.ContainsRune(content, 0) {
			// Git stores all text with LF, but an editor may have saved a file with CRLF.
			t.text[name] = strings.ReplaceAll(string(content), "\r\n", "\n")
			t.original[name] = t.text[name]
		}
	}
	return t, nil
}

// format sorts the imports of the changed Go files, because a new module path can change their order.
func (t tree) format() error {
	for name, text := range t.text {
		if strings.HasSuffix(name, ".go") && text != t.original[name] {
			formatted, err := format.Source([]byte(text))
			if err != nil {
				return fmt.Errorf("%s is not valid Go: %w", name, err)
			}
			t.text[name] = string(formatted)
		}
	}
	return nil
}

// write saves the changed files, removes the deleted ones, and returns the number of both.
func (t tree) write() (changed int, err error) {
	for name, original := range t.original {
		switch text, kept := t.text[name]; {
		case !kept:
			err = os.Remove(name)
		case text != original:
			err = os.WriteFile(name, []byte(text), 0o644) // an existing file keeps its mode
		default:
			continue
		}
		if err != nil {
			return changed, fmt.Errorf("%w. Undo the %d changed files with git restore, and try again", err, changed)
		}
		changed++
	}
	return changed, nil
}
