package libvirt

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// volumeGroup keeps disks as logical volumes. Its methods take the path of a volume's device.
type volumeGroup struct {
	name    string
	devices string // the directory /dev
	run     func(ctx context.Context, program string, args ...string) ([]byte, error)
}

func (v *volumeGroup) path(volume string) string { return filepath.Join(v.devices, v.name, volume) }

func (v *volumeGroup) has(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// create makes a volume under another name, has write fill it, and renames it.
func (v *volumeGroup) create(ctx context.Context, path string, size int64, write func(path string) error) error {
	temporary := path + ".new"
	if err := v.remove(ctx, path); err != nil {
		return err
	}
	_, err := v.run(ctx, "lvcreate", "--yes", "--size", fmt.Sprintf("%db", size), "--name", filepath.Base(temporary),
		v.name)
	if err == nil {
		err = write(temporary)
	}
	if err == nil {
		_, err = v.run(ctx, "lvrename", v.name, filepath.Base(temporary), filepath.Base(path))
	}
	return err
}

func (v *volumeGroup) grow(ctx context.Context, path string, size int64) error {
	_, err := v.run(ctx, "lvextend", "--size", fmt.Sprintf("%db", size), path)
	return err
}

// remove removes a volume and what create has left of it. It erases them first, because the next
// volume on their extents may be another project's.
func (v *volumeGroup) remove(ctx context.Context, path string) error {
	for _, volume := range []string{path + ".new", path} {
		if !v.has(volume) {
			continue
		}
		if _, err := v.run(ctx, "blkdiscard", "--force", "--zeroout", volume); err != nil {
			return err
		}
		if _, err := v.run(ctx, "lvremove", "--force", volume); err != nil {
			return err
		}
	}
	return nil
}

func (v *volumeGroup) space(ctx context.Context) (total, free int64, err error) {
	out, err := v.run(ctx, "vgs", "--noheadings", "--nosuffix", "--units", "b", "--options", "vg_size,vg_free", v.name)
	if err != nil {
		return 0, 0, err
	}
	if _, err := fmt.Sscan(string(out), &total, &free); err != nil {
		return 0, 0, fmt.Errorf("the answer %q of vgs is not understood: %w", out, err)
	}
	return total, free, nil
}
