package disktool

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// VolumeGroup keeps disks as logical volumes. Its methods take the path of a volume's device.
type VolumeGroup struct {
	Name    string
	Devices string // the directory /dev
	Run     func(ctx context.Context, program string, args ...string) ([]byte, error)
}

// Path returns the device of the volume with a name.
func (v *VolumeGroup) Path(volume string) string { return filepath.Join(v.Devices, v.Name, volume) }

// Has reports whether a volume exists.
func (v *VolumeGroup) Has(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Create makes a volume under another name, has write fill it, and renames it.
func (v *VolumeGroup) Create(ctx context.Context, path string, size int64, write func(path string) error) error {
	temporary := path + ".new"
	if err := v.Remove(ctx, path); err != nil {
		return err
	}
	_, err := v.Run(ctx, "lvcreate", "--yes", "--size", fmt.Sprintf("%db", size), "--name", filepath.Base(temporary),
		v.Name)
	if err == nil {
		err = write(temporary)
	}
	if err == nil {
		_, err = v.Run(ctx, "lvrename", v.Name, filepath.Base(temporary), filepath.Base(path))
	}
	return err
}

// Grow enlarges a volume to size bytes.
func (v *VolumeGroup) Grow(ctx context.Context, path string, size int64) error {
	_, err := v.Run(ctx, "lvextend", "--size", fmt.Sprintf("%db", size), path)
	return err
}

// Remove removes a volume and what Create has left of it. It erases them first, because the next
// volume on their extents may be another project's.
func (v *VolumeGroup) Remove(ctx context.Context, path string) error {
	for _, volume := range []string{path + ".new", path} {
		if !v.Has(volume) {
			continue
		}
		if _, err := v.Run(ctx, "blkdiscard", "--force", "--zeroout", volume); err != nil {
			return err
		}
		if _, err := v.Run(ctx, "lvremove", "--force", volume); err != nil {
			return err
		}
	}
	return nil
}

// Space returns the size of the group and its free part, in bytes.
func (v *VolumeGroup) Space(ctx context.Context) (total, free int64, err error) {
	out, err := v.Run(ctx, "vgs", "--noheadings", "--nosuffix", "--units", "b", "--options", "vg_size,vg_free", v.Name)
	if err != nil {
		return 0, 0, err
	}
	if _, err := fmt.Sscan(string(out), &total, &free); err != nil {
		return 0, 0, fmt.Errorf("the answer %q of vgs is not understood: %w", out, err)
	}
	return total, free, nil
}
