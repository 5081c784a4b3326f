package charts

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"testing"
)

// objectFiles returns the texts of the files with objects for the chart, by their path in a directory.
func objectFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	names, err := fs.Glob(os.DirFS(dir), "*/*.yaml")
	if err != nil || len(names) == 0 {
		t.Fatalf("%s has no manifests: error %v", dir, err)
	}
	files := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(path.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if base := path.Base(name); base != "kustomization.yaml" && base != "namespace.yaml" {
			files[name] = string(text)
		}
	}
	return files
}

func TestChartHasACurrentCopyOfTheManifests(t *testing.T) {
	if !maps.Equal(objectFiles(t, "../manifests"), objectFiles(t, "fairlead/manifests")) {
		t.Error("charts/fairlead/manifests differs from manifests: edit only manifests, and run " +
			"make generate or charts/copy-manifests.sh")
	}
}

func TestChartHasNoSymbolicLink(t *testing.T) {
	err := fs.WalkDir(os.DirFS("fairlead"), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type()&fs.ModeSymlink != 0 {
			t.Errorf("%s is a symbolic link, which a clone with core.symlinks=false lacks", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
