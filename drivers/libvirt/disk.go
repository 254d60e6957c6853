package libvirt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	mib = int64(1) << 20
	gib = int64(1) << 30
)

// rootBytes returns the size of the root disk. A disk smaller than its image would cut the image's
// end off.
func rootBytes(spec *driver.InstanceSpec, info *disktool.ImageInfo) (int64, error) {
	if spec.RootGiB == 0 {
		return info.VirtualSize, nil
	}
	size := spec.RootGiB * gib
	if size < info.VirtualSize {
		return 0, invalid("a root disk of %d GiB is too small for image %s, which needs %d GiB; take a larger flavor",
			spec.RootGiB, spec.Image.ID, (info.VirtualSize+gib-1)/gib)
	}
	return size, nil
}

// makeDisks makes what is missing of the disks and boot files of a new guest. A repetition after a
// crash goes on where it stopped.
func (h *host) makeDisks(ctx context.Context, spec *driver.InstanceSpec, size int64) error {
	if h.cfg.containers() {
		return fileError(describe("make the root disk of", spec.InstanceID), h.makeRootFS(ctx, spec, size))
	}
	store := h.storageFor(spec)
	if h.inherits(spec) {
		if err := store.pool.inherit(ctx, spec.InstanceID, spec.LostHostID); err != nil {
			return fileError(describe("take over the disks of", spec.InstanceID), err)
		}
	}
	if spec.RootVolume() != nil {
		return fileError(describe("make the disks of", spec.InstanceID), h.makeScratchDisks(ctx, spec))
	}
	f, base := newFolder(h.cfg.InstancesDir, spec.InstanceID), diskOf(spec.Image)
	if spec.Image.DiskFormat == "iso" {
		base = nil
	}
	var err error
	if store.kind == "rbd" && base != nil && store.find(spec.InstanceID, domain.Root) == nil {
		err = store.pool.cloneImage(ctx, spec.InstanceID, spec.Image, size)
	} else {
		err = store.create(ctx, spec.InstanceID, domain.Root, size, base, nil)
	}
	if err == nil {
		err = errors.Join(h.makeScratchDisks(ctx, spec), copyBootFiles(f, spec))
	}
	return fileError(describe("make the disks of", spec.InstanceID), err)
}

// inherits reports whether an evacuated instance keeps the disks that it has in Ceph.
func (h *host) inherits(spec *driver.InstanceSpec) bool {
	return spec.LostHostID != "" && h.storage.pool != nil && h.kindFor(spec) != kindLUKS
}

func diskOf(image *driver.Image) *domain.Disk {
	if len(image.Key) > 0 {
		return domain.EncryptedFile(image.Path, image.Key)
	}
	return &domain.Disk{Path: image.Path, Format: image.Format}
}

// rootSize inspects the image of a new guest, and returns the bytes of its root disk: 0 with a
// root volume.
func (h *host) rootSize(ctx context.Context, spec *driver.InstanceSpec) (int64, error) {
	if spec.RootVolume() != nil {
		return 0, nil
	}
	if h.cfg.containers() {
		return spec.RootGiB * gib, nil
	}
	info, err := h.storage.withKind(h.kindFor(spec)).inspect(ctx, spec.Image)
	if err != nil {
		return 0, err
	}
	return rootBytes(spec, info)
}

// makeScratchDisks makes and formats the ephemeral and swap disks, unless they exist.
func (h *host) makeScratchDisks(ctx context.Context, spec *driver.InstanceSpec) error {
	create := func(role domain.Role, size int64, command ...string) error {
		return h.storageFor(spec).create(ctx, spec.InstanceID, role, size, nil, func(fresh *domain.Disk) error {
			_, err := disktool.Run(ctx, command[0], append(command[1:], fresh.Path)...)
			return err
		})
	}
	for i, e := range spec.Ephemerals() {
		command := slices.Concat(mkfs[cmp.Or(e.FileSystem, defaultFileSystem(spec))],
			[]string{string(ephemeralRoles[i])})
		if err := create(ephemeralRoles[i], e.GiB*gib, command...); err != nil {
			return err
		}
	}
	if spec.SwapMiB == 0 {
		return nil
	}
	return create(domain.Swap, spec.SwapMiB*mib, "mkswap")
}

// mkfs has the command for each file system. A label and the disk follow.
var mkfs = map[string][]string{
	"ext2": {"mkfs.ext2", "-q", "-F", "-L"}, "ext3": {"mkfs.ext3", "-q", "-F", "-L"},
	"ext4": {"mkfs.ext4", "-q", "-F", "-L"}, "xfs": {"mkfs.xfs", "-q", "-f", "-L"}, "vfat": {"mkfs.vfat", "-I", "-n"},
	"ntfs": {"mkfs.ntfs", "--force", "--fast", "--label"},
}

func defaultFileSystem(spec *driver.InstanceSpec) string {
	if isWindows(spec.Properties()) {
		return "ntfs"
	}
	return "ext4"
}

func isInvalidEphemeral(e driver.EphemeralDisk) bool {
	return e.GiB < 1 || e.FileSystem != "" && mkfs[e.FileSystem] == nil
}

// copyBootFiles gives a guest the CD, kernel and ramdisk of its images, so that it outlives them.
func copyBootFiles(f folder, spec *driver.InstanceSpec) error {
	if spec.Image != nil && spec.Image.DiskFormat == "iso" {
		if err := linkOrCopy(spec.Image.Path, f.file(isoFile)); err != nil {
			return err
		}
	}
	return copyKernel(f, spec, "")
}

// copyKernel makes copies, because libvirt gives a kernel and a ramdisk to QEMU's user.
func copyKernel(f folder, spec *driver.InstanceSpec, suffix string) error {
	for name, image := range map[string]*driver.Image{kernelFile: spec.Kernel, ramdiskFile: spec.Ramdisk} {
		if image == nil {
			continue
		}
		if err := copyOnce(image.Path, f.file(name+suffix)); err != nil {
			return err
		}
	}
	return nil
}

// linkOrCopy is copyOnce for a file that neither side changes or that its old owner gives up.
func linkOrCopy(from, to string) error {
	if err := os.Link(from, to); err == nil || errors.Is(err, fs.ErrExist) {
		return nil
	}
	return copyOnce(from, to)
}

// copyOnce copies a file, unless the copy exists.
func copyOnce(from, to string) error {
	return makeFile(to, func(path string) error {
		source, err := os.Open(from)
		if err != nil {
			return err
		}
		defer source.Close()
		target, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(target, source)
		return errors.Join(err, target.Close())
	})
}

// checkAfterCrash inspects the qcow2 disks of a guest whose process did not end in good order.
func (h *host) checkAfterCrash(ctx context.Context, g *guest, p power) error {
	reason := golibvirt.DomainShutoffReason(p.reason)
	crashed := reason == golibvirt.DomainShutoffCrashed || reason == golibvirt.DomainShutoffUnknown
	root := h.storage.find(g.id, domain.Root)
	if !crashed || p.saved || g.folder.startedAt().IsZero() || root == nil || root.Format != "qcow2" {
		return nil
	}
	err := h.storage.qemuImg.Check(ctx, root)
	if err != nil && ctx.Err() == nil {
		return driver.Errorf(driver.KindInternal, "%s: its disk is not sound after a crash (%v); copy %s, then "+
			"repair it with: qemu-img check -r all", describe("start", g.id), err, root.Path)
	}
	return err
}

// makeFile has make write a file beside path and renames it, unless path is there already.
func makeFile(path string, make func(path string) error) error {
	if _, err := os.Stat(path); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	temporary := path + ".new"
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := make(temporary); err != nil {
		return err
	}
	return atomicfile.Replace(temporary, path)
}

func sparse(path string, size int64) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(file.Truncate(size), file.Close())
}

// configDriveDevice says how to show the agent's config drive to the guest: an ISO 9660 image as a
// CD, anything else (vfat) as a disk. "" when there is none.
func configDriveDevice(path string) (domain.Role, error) {
	if path == "" {
		return "", nil
	}
	file, err := os.Open(path)
	if err != nil {
		return "", invalid("the config drive cannot be read: %v", err)
	}
	defer func() { _ = file.Close() }()
	const volumeDescriptors = 16 * 2048
	magic := make([]byte, 6)
	if _, err := file.ReadAt(magic, volumeDescriptors); err != nil && !errors.Is(err, io.EOF) {
		return "", invalid("the config drive cannot be read: %v", err)
	}
	if bytes.Equal(magic[1:], []byte("CD001")) {
		return domain.ConfigCD, nil
	}
	return domain.ConfigDisk, nil
}
