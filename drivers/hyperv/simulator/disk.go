package simulator

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const diskClass = "Msvm_VirtualHardDiskSettingData"

// Values of Msvm_VirtualHardDiskSettingData.Type.
const (
	dynamicDisk      = 3
	differencingDisk = 4
)

// diskSettings returns the argument that describes a new disk.
func diskSettings(c *call, types ...uint64) (*object, error) {
	s, err := parseSettings(c.text("VirtualDiskSettingData"), diskClass)
	switch {
	case err != nil:
		return nil, err
	case !s.has("BlockSize", "LogicalSectorSize"):
		return nil, violation{invalid("BlockSize and LogicalSectorSize must be set")}
	case s.number("Format") == 0 || formatOf(s.text("Path")) != s.number("Format"):
		return nil, invalid("the name %q does not fit the format", s.text("Path"))
	case s.number("Format") != formatVHDX || !slices.Contains(types, s.number("Type")):
		return nil, notSimulated("this type or format of a new disk")
	case (s.number("Type") == differencingDisk) != (s.text("ParentPath") != "") || s.number("MaxInternalSize")%512 != 0:
		return nil, invalid("invalid ParentPath or MaxInternalSize")
	}
	return s, nil
}

func (h *Host) createDisk(c *call) error {
	s, err := diskSettings(c, dynamicDisk, differencingDisk)
	if err != nil {
		return err
	}
	if s.number("Type") == dynamicDisk && s.number("MaxInternalSize") == 0 {
		return invalid("the disk has no size")
	}
	return h.run(c, &job{cancellable: true, work: func() error {
		return h.newDisk(s.text("Path"), s.number("MaxInternalSize"), s.text("ParentPath"))
	}})
}

// newDisk makes an empty disk. With a parent, size 0 is the parent's.
func (h *Host) newDisk(name string, size uint64, parentName string) error {
	var parent *locator
	if parentName != "" {
		files, err := h.chain(parentName)
		if err != nil {
			return err
		}
		if size = cmp.Or(size, files[0].size); size < files[0].size || files[0].format != formatVHDX {
			return invalid("the parent is larger, or has another format")
		}
		parent = h.locate(name, parentName, files[0])
	}
	content, err := emptyDisk()
	if err != nil {
		return err
	}
	return h.writeDisk(name, content, size, parent)
}

func (h *Host) locate(childName, parentName string, parent openFile) *locator {
	child, _, _ := h.localPath(childName)
	relative, _ := filepath.Rel(filepath.Dir(child), parent.path) // without one, the absolute path counts
	return &locator{relative, parentName, parent.identity}
}

func (h *Host) writeDisk(name string, content pages, size uint64, parent *locator) error {
	path, _, err := h.localPath(name)
	if err == nil {
		err = content.create(path)
	}
	if err == nil {
		err = patchDisk(path, size, parent, true)
	}
	if err == nil {
		err = h.markSolid(path)
	}
	return err
}

// convertDisk writes the content of the chain's base, because guests write nothing to their disks.
func (h *Host) convertDisk(c *call) error {
	s, err := diskSettings(c, dynamicDisk)
	if err != nil {
		return err
	}
	return h.run(c, &job{cancellable: true, work: func() error {
		files, err := h.chain(c.text("SourcePath"))
		if err != nil {
			return err
		}
		source, base := files[0], files[len(files)-1]
		if h.user(source.path, guessReadParents, nil) != nil || h.merging[source.path] > 0 {
			return failure(sharingViolation, "%s is used by another process", source.path)
		}
		var content pages
		if base.format == formatVHDX {
			content, err = readPages(base.path)
		} else {
			content, err = qemuImg([]string{"convert", "-f", "vpc", "-O", "vhdx", base.path})
		}
		if err != nil {
			return err
		}
		return h.writeDisk(s.text("Path"), content, source.size, nil)
	}})
}

func (h *Host) resizeDisk(c *call) error {
	name, size := c.text("Path"), c.number("MaxInternalSize")
	files, err := h.chain(name)
	if err != nil {
		return err
	}
	f := files[0]
	switch {
	case size < f.size || size%512 != 0:
		return invalid("invalid size %d for a disk of %d bytes", size, f.size)
	case strings.EqualFold(filepath.Ext(name), ".avhdx"):
		return invalid("the disk has a checkpoint")
	case f.format != formatVHDX:
		return notSimulated("resizing a VHD")
	}
	return h.run(c, &job{work: func() error {
		v := h.user(f.path, false, nil)
		if h.merging[f.path] > 0 || v != nil && !slices.ContainsFunc(v.config.all(hardDisk), func(o *object) bool {
			return o.first("HostResource") == name && !v.config.onIDE(o)
		}) {
			return failure(sharingViolation, "%s is used by another process", name)
		}
		return patchDisk(f.path, size, f.parent, true)
	}})
}

func (h *Host) describeDisk(c *call) error {
	f, err := h.stat(c.text("Path"))
	if err != nil {
		return err
	}
	d, err := readDisk(f.path)
	if err != nil {
		return failure(guessNotADisk, "%s is not a virtual disk", f.path)
	}
	values := wmi.Values{
		"Path": c.text("Path"), "Format": uint16(d.format), "Type": uint16(dynamicDisk), "MaxInternalSize": d.size,
		"ParentPath": "", "LogicalSectorSize": uint32(512),
	}
	if d.parent != nil {
		values["Type"], values["ParentPath"] = uint16(differencingDisk), d.parent.Absolute
		if parent, err := h.stat(filepath.Join(filepath.Dir(f.path), d.parent.Relative)); err == nil && !f.shared {
			values["ParentPath"] = parent.path
		}
	}
	c.out["SettingData"], err = wmi.Settings{Class: diskClass, Values: values}.Text()
	return err
}
