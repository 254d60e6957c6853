package hyperv

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ownFile matches the names that fileName returns, and their drafts.
var ownFile = regexp.MustCompile(`^[a-z0-9]+-[0-9a-f]{16}(\.draft)?\.(vhdx|iso)$`)

// fileName returns the name of a drive's file. Windows cannot replace the file of a running guest, so
// each version has a name of its own, which a repeated call finds again.
func fileName(role, version string, cd bool) string {
	if cd {
		return role + "-" + digest(version) + ".iso"
	}
	return role + "-" + digest(version) + ".vhdx"
}

// newDisk returns the settings of a VHDX file that grows as it is written. Hyper-V wants the sizes
// of blocks and sectors named; 0 is its default.
func newDisk(path string) wmi.Settings {
	const dynamic, vhdx = uint16(3), uint16(3)
	return wmi.Settings{Class: "Msvm_VirtualHardDiskSettingData",
		Values: wmi.Values{"Path": path, "Type": dynamic, "Format": vhdx, "MaxInternalSize": uint64(0),
			"BlockSize": uint32(0), "LogicalSectorSize": uint32(0), "PhysicalSectorSize": uint32(0)}}
}

func (h *host) createDisk(ctx context.Context, disk wmi.Settings) error {
	return h.do(ctx, imageService, "CreateVirtualHardDisk", wmi.Values{"VirtualDiskSettingData": disk})
}

// flatten copies a disk and its parents to one VHDX file. It replaces that of an earlier attempt, because
// the guest may have run since. A copy that frees space in the end may use most of the reserve.
func (g *guest) flatten(ctx context.Context, d *drive, to string, frees bool) error {
	if err := g.remove(ctx, to); err != nil {
		return err
	}
	from := g.file(d.File)
	bytes := lengthOf(from)
	if d.Parent != "" {
		bytes += lengthOf(g.parentFile(d.Parent))
	}
	if space, err := diskspace.Measure(filepath.Dir(to)); err == nil && (!frees || space.Exhausted(bytes)) {
		if err := space.Check(bytes, 0); err != nil {
			return fileError(err)
		}
	}
	return g.produce(ctx, to, func(draft string) error {
		return g.do(ctx, imageService, "ConvertVirtualHardDisk",
			wmi.Values{"SourcePath": from, "VirtualDiskSettingData": newDisk(draft)})
	})
}

// diskSize returns the bytes that a guest sees of a disk.
func (h *host) diskSize(ctx context.Context, path string) (int64, error) {
	out, err := results[struct{ SettingData string }](h.ask(ctx, imageService, "GetVirtualHardDiskSettingData",
		wmi.Values{"Path": path}))
	if err != nil {
		return 0, err
	}
	disk, err := wmi.ParseSettings(out.SettingData)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(fmt.Sprint(disk.Values["MaxInternalSize"]), 10, 64)
}

// grow gives a disk at least a size in bytes.
func (h *host) grow(ctx context.Context, path string, size int64) error {
	if has, err := h.diskSize(ctx, path); err != nil || has >= size {
		return err
	}
	return h.do(ctx, imageService, "ResizeVirtualHardDisk", wmi.Values{"Path": path, "MaxInternalSize": uint64(size)})
}

// blankDisk makes an empty disk.
func (g *guest) blankDisk(ctx context.Context, role, version string, size int64) (drive, error) {
	d := drive{Role: role, File: fileName(role, version, false)}
	return d, g.produce(ctx, g.file(d.File), func(draft string) error {
		disk := newDisk(draft)
		disk.Values["MaxInternalSize"] = uint64(size)
		return g.createDisk(ctx, disk)
	})
}

// imageDrive makes a drive of an image: a CD, or a child of the image's parent.
func (g *guest) imageDrive(ctx context.Context, role string, image *driver.Image) (drive, error) {
	d := drive{Role: role, CD: isCD(image)}
	d.File = fileName(role, g.call+parentOf(image), d.CD)
	switch {
	case !exists(image.Path):
		return d, unavailable("the file %s of image %s is missing", image.Path, image.ID)
	case d.CD:
		return d, g.awaitConversion(ctx, g.file(d.File), func(ctx context.Context) error {
			return g.copyIn(ctx, image.Path, g.file(d.File))
		})
	case qemuFormats[image.Format] == "":
		return d, invalid("invalid format %q of image %s (want vhdx or vhd)", image.Format, image.ID)
	case image.Properties["instance_uuid"] == g.id:
		// The snapshot of a shelved instance is deleted next, and no other host could make a parent of it.
		return d, g.awaitConversion(ctx, g.file(d.File), func(ctx context.Context) error {
			return g.produce(ctx, g.file(d.File), func(draft string) error {
				return g.convert(ctx, image.Path, image.Format, draft, "vhdx")
			})
		})
	}
	d.Parent = parentOf(image)
	if err := g.makeParent(ctx, image); err != nil {
		return d, err
	}
	return d, g.produce(ctx, g.file(d.File), func(draft string) error {
		const differencing = uint16(4)
		disk := newDisk(draft)
		disk.Values["Type"], disk.Values["ParentPath"] = differencing, g.parentFile(d.Parent)
		return g.createDisk(ctx, disk)
	})
}

// imageDriveFor is imageDrive for the guest's next record. The old guest runs meanwhile, so the lease can
// stop it, and r takes over the changes of its filters.
func (g *guest) imageDriveFor(ctx context.Context, r *record, role string, image *driver.Image) (d drive, err error) {
	if g.vm == nil {
		return g.imageDrive(ctx, role, image)
	}
	before := g.record
	err = g.aside(ctx, func() (err error) {
		d, err = g.imageDrive(ctx, role, image)
		return err
	})
	r.Interfaces = slices.Clone(r.Interfaces)
	for n, i := range g.record.Interfaces {
		at := r.interfaceIndex(i.ID)
		if at >= 0 && !reflect.DeepEqual(i, before.Interfaces[n]) {
			r.Interfaces[at] = withFilterOf(r.Interfaces[at], i)
		}
	}
	return d, err
}

func isCD(image *driver.Image) bool { return image.DiskFormat == "iso" || image.Format == "iso" }

// makeRoot gives r a new root disk. An image that is a CD comes with an empty one to install on.
func (g *guest) makeRoot(ctx context.Context, r *record, spec *driver.InstanceSpec) error {
	image, size := spec.Image, spec.RootGiB<<30
	if root := spec.RootVolume(); root != nil {
		return r.put(volumeDrive(root))
	}
	if image == nil {
		return invalid("instance %s has neither an image nor a root volume", g.id)
	}
	if !isCD(image) && size > 0 && image.VirtualSize > size {
		return invalid("image %s has a disk of %d MiB, which does not fit into the flavor's %d GiB", image.ID,
			image.VirtualSize>>20, spec.RootGiB)
	}
	role := roleRoot
	if isCD(image) {
		role = roleISO
		if size > 0 {
			if err := r.putMade(g.blankDisk(ctx, roleRoot, g.call, size)); err != nil {
				return err
			}
		}
	}
	return r.putMade(g.imageDriveFor(ctx, r, role, image))
}

// putMade puts a drive whose file was made without an error.
func (r *record) putMade(d drive, err error) error {
	if err != nil {
		return err
	}
	return r.put(d)
}

func ephemeralRole(i int) string { return "ephemeral" + strconv.Itoa(i) }

// fitDisks gives r the ephemeral and swap disks of a flavor, and grows its disks. It neither shrinks nor
// removes one that has data.
func (g *guest) fitDisks(ctx context.Context, r *record, spec *driver.InstanceSpec) error {
	if root := r.drive(withRole(roleRoot)); root != nil && root.File != "" && spec.RootGiB > 0 {
		if err := g.grow(ctx, g.file(root.File), spec.RootGiB<<30); err != nil {
			return err
		}
	}
	for i, disk := range spec.Ephemerals() {
		var err error
		if old := r.drive(withRole(ephemeralRole(i))); old != nil {
			err = g.grow(ctx, g.file(old.File), disk.GiB<<30)
		} else {
			err = r.putMade(g.blankDisk(ctx, ephemeralRole(i), g.call, disk.GiB<<30))
		}
		if err != nil {
			return err
		}
	}
	if spec.SwapMiB == 0 {
		r.remove(withRole(roleSwap))
		return nil
	}
	const leastMiB = 3 // of a VHDX
	size := max(spec.SwapMiB, leastMiB) << 20
	return r.putMade(g.blankDisk(ctx, roleSwap, fmt.Sprint(g.call, size), size))
}

// copyConfigDrive copies the agent's config drive, which virtual machines may not read, and returns the
// name of the copy.
func (g *guest) copyConfigDrive(ctx context.Context, path string) (string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return "", unavailable("read the config drive: %v", err)
	}
	name := fileName(roleConfig, string(content), true)
	return name, g.copyFile(ctx, path, g.file(name))
}
