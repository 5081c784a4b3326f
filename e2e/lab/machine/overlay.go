package machine

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// Overlay replaces a directory for one host by a read-only union of directories.
type Overlay struct {
	Path string `json:"path"`
	// Layers has at least two directories. A file comes from the first one that has it.
	Layers []string `json:"layers"`
}

// enterOverlays gives the calling thread mounts of its own, with the overlays.
func enterOverlays(overlays []Overlay) error {
	if len(overlays) == 0 {
		return nil
	}
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("unshare mounts: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("keep mounts from the machine: %w", err)
	}
	for _, overlay := range overlays {
		options := "lowerdir=" + strings.Join(overlay.Layers, ":")
		if err := unix.Mount("overlay", overlay.Path, "overlay", unix.MS_RDONLY, options); err != nil {
			return fmt.Errorf("mount an overlay at %s with %s: %w", overlay.Path, options, err)
		}
	}
	return nil
}
