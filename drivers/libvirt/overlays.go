package libvirt

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

// BackingFiles reads the headers of the disks, and so finds also those of guests whose definition
// is lost.
func (d *Driver) BackingFiles(ctx context.Context, instanceID string) ([]string, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	pattern := "*"
	if instanceID != "" {
		if !isInstanceID(instanceID) {
			return nil, nil
		}
		pattern = instanceID
	}
	// Every file in the folders, since an operator's own snapshots put further overlays beside the
	// disk.
	paths, err := filepath.Glob(filepath.Join(h.cfg.InstancesDir, pattern, "*"))
	if err != nil {
		return nil, fileError("list the disks", err)
	}
	var found []string
	for _, path := range paths {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if isRaw(filepath.Base(path)) {
			continue
		}
		backing, err := disktool.BackingFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fileError("read the header of "+path, err)
		}
		if backing != "" && filepath.Dir(backing) != filepath.Dir(path) {
			found = append(found, backing)
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// isRaw reports whether a file in an instance's folder has content that a tenant chooses, so that what
// looks like a header means nothing.
func isRaw(name string) bool {
	return slices.ContainsFunc([]string{"disk.raw", "disk.eph0", "disk.swap", isoFile, configFile, kernelFile,
		ramdiskFile, domain.NVRAM, domain.ConsoleLog}, func(raw string) bool { return strings.HasPrefix(name, raw) })
}
