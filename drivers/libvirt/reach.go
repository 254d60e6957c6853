package libvirt

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// admit lets QEMU read a base image and not write it: the file stays its owner's, and QEMU's group
// may read it. The mode is not 0644 in a directory that cannot be listed, because every user of the
// host sees the images' paths in QEMU's command line. The path must come from the agent or from
// libvirt, never from a disk's header, which QEMU can write.
func (o fileOwner) admit(image string) error {
	if !o.known || o.uid == os.Getuid() {
		return nil
	}
	return errors.Join(os.Chown(image, -1, o.gid), os.Chmod(image, 0o640))
}

// checkReach refuses to go on when QEMU's user cannot enter a directory above its files. libvirt's
// own message names the file only, not the directory that is in the way.
func (h *host) checkReach(owner fileOwner) error {
	for _, dir := range []struct{ key, path string }{
		{"instances_dir", h.cfg.InstancesDir}, {"the directory of images", h.cfg.imagesDir}} {
		if dir.path == "" {
			continue
		}
		blocked, err := h.blockedDir(owner, dir.path)
		if err != nil {
			return fileError("look whether QEMU can reach "+dir.path, err)
		}
		if blocked != "" {
			return driver.Errorf(driver.KindInternal,
				"QEMU runs as user %s, who may not enter %s, and %s %s lies below it; "+
					"allow it with: chmod o+x %s, or choose another data_dir", owner.name(), blocked, dir.key, dir.path,
				shellescape.Quote(blocked))
		}
	}
	return nil
}

// blockedDir leaves out the agent's own directories before the driver's first start, which opens them.
func (h *host) blockedDir(owner fileOwner, dir string) (string, error) {
	blocked, err := blockedDir(owner, dir)
	_, missing := os.Stat(h.cfg.InstancesDir)
	if missing != nil && h.cfg.dataDir != "" && strings.HasPrefix(blocked+"/", earlierDir(h.cfg.dataDir, "")+"/") {
		return "", nil
	}
	return blocked, err
}

// cureReach opens the directory that is in QEMU's way, and the closed ones below it.
func (h *host) cureReach(owner fileOwner) string {
	var commands []string
	for _, dir := range []string{h.cfg.InstancesDir, h.cfg.imagesDir} {
		blocked, _ := h.blockedDir(owner, dir)
		for ; blocked != "" && len(dir) >= len(blocked) && dir != "/"; dir = filepath.Dir(dir) {
			if info, err := os.Stat(dir); err == nil && (dir == blocked || info.Mode()&0o001 == 0) {
				commands = append(commands, "chmod o+x "+shellescape.Quote(dir))
			}
		}
	}
	slices.Sort(commands)
	return lines(slices.Compact(commands)...)
}

// admitDisks makes sure that a guest's disks and base images are there and that QEMU can use them.
// Both can have changed since the guest was made: an image was fetched again, or QEMU runs as another
// user.
func (h *host) admitDisks(ctx context.Context, g *guest) error {
	_, owner, err := h.platform(ctx)
	if err != nil {
		return err
	}
	if err := h.checkReach(owner); err != nil {
		return err
	}
	// Set the folder's rights and label at each start. A copy of the folder can lack its access
	// control list, and a folder that is older than the SELinux module lacks its label.
	if err := errors.Join(g.folder.share(owner), g.folder.label(h.selinux)); err != nil {
		return fileError(describe("start", g.id), err)
	}
	for _, d := range g.disks {
		switch {
		case d.path == "" || d.block || d.inPool():
		case d.readOnly && isFile(d.path):
			err = owner.admit(d.path)
		default:
			err = owner.take(d.path)
		}
		if err == nil && d.base != nil {
			if _, err = os.Stat(d.base.Path); errors.Is(err, fs.ErrNotExist) {
				return driver.Errorf(driver.KindInternal, "%s: its disk is an overlay on %s, which is missing; put the "+
					"file back", describe("start", g.id), d.base.Path)
			}
			err = owner.admit(d.base.Path)
		}
		if err != nil {
			return fileError(describe("start", g.id), err)
		}
	}
	return nil
}
