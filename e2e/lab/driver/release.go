package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// installation is a version of the product: a kustomization, and the directory of its programs.
type installation struct{ manifests, programs string }

// beginWithRelease makes the lab install Config.Release first. Processes find their programs by a
// link, which upgrade changes.
func (d *Driver) beginWithRelease() error {
	if d.config.Release == "" {
		return nil
	}
	release, err := filepath.Abs(d.config.Release)
	if err != nil {
		return err
	}
	d.today = &installation{d.config.Manifests, d.config.Programs}
	d.config.Manifests, d.config.Programs = filepath.Join(release, "manifests"), d.dir.file("programs")
	return os.Symlink(filepath.Join(release, "bin"), d.config.Programs)
}

// upgrade applies today's manifests and replaces the controllers. A speaker becomes today's at its
// next start. All processes keep the arguments of the release.
func (d *Driver) upgrade(ctx context.Context) error {
	if d.today == nil {
		return errors.New("this cluster runs today's product: start the lab with --release DIR")
	}
	link := d.config.Programs
	if err := errors.Join(os.Remove(link), os.Symlink(d.today.programs, link)); err != nil {
		return fmt.Errorf("link today's programs: %w", err)
	}
	d.config.Manifests, d.today = d.today.manifests, nil
	err := errors.Join(d.apply(ctx), d.placePrograms(ctx))
	for _, controller := range d.controllers {
		err = errors.Join(err, controller.restart())
	}
	return err
}
