package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/container"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// StorageConfig has the keys that say where the guests' disks are.
type StorageConfig struct {
	// ImagesType is how new disks are stored: qcow2 (default) for overlays on shared base images, raw
	// for whole files, lvm for logical volumes, or rbd for images in Ceph. Existing disks stay as they are.
	ImagesType string `json:"images_type"`
	// VolumeGroup has the logical volumes of images_type lvm.
	VolumeGroup string `json:"images_volume_group"`
	// RBDPool has the disks of images_type rbd.
	RBDPool string `json:"images_rbd_pool"`
	// CephConf names the monitors. QEMU's user must be able to read it. Default: /etc/ceph/ceph.conf.
	CephConf string `json:"images_rbd_ceph_conf"`
	// RBDUser is the user of Ceph, without "client.".
	RBDUser string `json:"rbd_user"`
	// RBDKeyFile has that user's key, as ceph auth get-key prints it.
	RBDKeyFile string `json:"rbd_key_file"`
	// SharedStorage says that other hosts see instances_dir under the same path, each in a directory of
	// its own on one file system. A live migration between such hosts copies no disks.
	SharedStorage bool `json:"shared_storage"`
	// MinFreeMiB is the free space in instances_dir below which the host takes no more instances, if that
	// is more than the disk's own reserve.
	MinFreeMiB int64 `json:"min_free_disk_mib"`
	// TPMStateDir is where libvirt keeps the state of virtual TPMs. Default: /var/lib/libvirt/swtpm.
	TPMStateDir string `json:"tpm_state_dir"`
}

func (c *StorageConfig) setDefaults() {
	c.ImagesType = cmp.Or(c.ImagesType, "qcow2")
	if c.RBDPool != "" {
		c.CephConf = cmp.Or(c.CephConf, "/etc/ceph/ceph.conf")
	}
	c.TPMStateDir = cmp.Or(c.TPMStateDir, "/var/lib/libvirt/swtpm")
}

// reserve returns the bytes that must stay free in a storage of a size.
func (c *StorageConfig) reserve(total int64) int64 {
	return diskspace.ReserveOr(total, c.MinFreeMiB*mib)
}

func (c *StorageConfig) check() error {
	switch {
	case !slices.Contains([]string{"qcow2", "raw", "lvm", "rbd"}, c.ImagesType):
		return invalid("images_type %q is not known; it may be qcow2, raw, lvm or rbd", c.ImagesType)
	case c.ImagesType == "lvm" && c.VolumeGroup == "":
		return invalid("images_type lvm needs images_volume_group")
	case (c.ImagesType == "lvm" || c.ImagesType == "rbd") && c.SharedStorage:
		return invalid("shared_storage needs images_type qcow2 or raw, not %s", c.ImagesType)
	case (c.ImagesType == "rbd" || c.RBDPool+c.CephConf+c.RBDUser+c.RBDKeyFile != "") &&
		(c.RBDPool == "" || c.RBDUser == "" || c.RBDKeyFile == ""):
		return invalid("disks in Ceph need images_rbd_pool, rbd_user and rbd_key_file")
	case strings.ContainsAny(c.RBDPool, "/@") || strings.HasPrefix(c.RBDPool, "-"):
		return invalid("invalid images_rbd_pool %q (want the name of a pool)", c.RBDPool)
	}
	return nil
}

// checkSharing refuses shared_storage where it would make other hosts root on this one.
func (c *Config) checkSharing(ctx context.Context) error {
	if !c.SharedStorage {
		return nil
	}
	if err := sharedfs.Check(nearestDir(c.InstancesDir)); err != nil {
		return fmt.Errorf("shared_storage: %w", err)
	}
	if !confine.CanLimit(ctx, c.QemuImg) {
		return errors.New("shared_storage: other hosts could reach this host's files through the header of a disk: " +
			"boot a kernel with landlock in /sys/kernel/security/lsm, and set qemu_img to no wrapper script")
	}
	return nil
}

// diskRoles are the disks that a guest writes and that move with it, in the guest's order.
var diskRoles = []domain.Role{domain.Root, domain.Ephemeral, domain.Ephemeral1, domain.Swap}

var ephemeralRoles = []domain.Role{domain.Ephemeral, domain.Ephemeral1}

// storage makes, finds and removes the disks of guests. A disk's name determines its format, because
// the content is the guest's and must never be probed.
type storage struct {
	dir     string   // instances_dir
	kind    string   // of new disks: images_type, kindLUKS or kindContainer
	keys    *keyring // nil if no key is needed
	qemuImg disktool.QemuImg
	volumes *disktool.VolumeGroup // nil without images_volume_group
	pool    *pool                 // nil without images_rbd_pool
}

func newStorage(cfg *Config) *storage {
	s := &storage{dir: cfg.InstancesDir, kind: cfg.ImagesType, qemuImg: disktool.QemuImg(cfg.QemuImg)}
	if cfg.containers() {
		s.kind = kindContainer
	}
	if cfg.VolumeGroup != "" {
		s.volumes = &disktool.VolumeGroup{Name: cfg.VolumeGroup, Devices: "/dev", Run: disktool.Run}
	}
	if cfg.RBDPool != "" {
		s.pool = &pool{dir: s.dir, qemuImg: s.qemuImg, Ceph: &disktool.Ceph{Pool: cfg.RBDPool,
			ConfigFile: cfg.CephConf, User: cfg.RBDUser, KeyFile: cfg.RBDKeyFile}}
	}
	return s
}

// fileKinds returns the kinds of disks in an instance's folder.
func (s *storage) fileKinds() []string {
	if s.kind == kindContainer {
		return []string{kindContainer}
	}
	return []string{"qcow2", "raw", kindLUKS}
}

// withKind returns the same storage with another kind of new disks.
func (s *storage) withKind(kind string) *storage {
	other := *s
	other.kind = kind
	return &other
}

// place returns where a disk of a kind is. A rescue disk has one name for all kinds. The kind rbd
// counts as qcow2: only the pool knows the places of its disks.
func (s *storage) place(id string, role domain.Role, kind string) *domain.Disk {
	d, f := &domain.Disk{Role: role, Format: "raw"}, newFolder(s.dir, id)
	switch {
	case role == domain.Rescue:
		d.Path, d.Format = f.file("disk"+rescueSuffix), "qcow2"
	case kind == kindLUKS:
		d.Path, d.Format = f.file(string(role)+".luks"), "qcow2"
	case kind == kindContainer:
		d.Path = f.file(string(role) + ".ext4")
	case kind == "lvm":
		d.Path, d.Block = s.volumes.Path(id+"_"+string(role)), true
	case role == domain.Ephemeral:
		d.Path = f.file("disk.eph0")
	case role == domain.Ephemeral1:
		d.Path = f.file("disk.eph1")
	case role == domain.Swap:
		d.Path = f.file("disk.swap")
	case kind == "raw":
		d.Path = f.file("disk.raw")
	default:
		d.Path, d.Format = f.file("disk"), "qcow2"
	}
	if kind == kindLUKS {
		d.Secret, d.Key = domain.DiskSecret(id), s.keys.instanceKey(id)
	}
	return d
}

// find returns an existing disk without its base, or nil.
func (s *storage) find(id string, role domain.Role) *domain.Disk {
	for _, kind := range s.fileKinds() {
		if d := s.place(id, role, kind); isFile(d.Path) {
			return d
		}
	}
	if s.volumes != nil {
		if d := s.place(id, role, "lvm"); s.volumes.Has(d.Path) {
			return d
		}
	}
	return s.pool.find(id, role)
}

// create makes a disk of size bytes, unless it exists. It is an overlay on base, if that is not nil
// and both formats allow it, and otherwise a copy. fill, if set, writes the first content. The disk
// gets its name last, so that a disk that exists is whole.
func (s *storage) create(ctx context.Context, id string, role domain.Role, size int64, base *domain.Disk,
	fill func(*domain.Disk) error) error {
	if s.find(id, role) != nil {
		return nil
	}
	if s.kind == "rbd" && role != domain.Rescue {
		return s.pool.add(ctx, id, role, func(image string) error {
			d, err := s.pool.disk(id, role, image), s.pool.Create(ctx, image, size)
			if err == nil && base != nil {
				err = s.qemuImg.CopyInto(ctx, base, d)
			}
			if err == nil && fill != nil {
				err = s.fill(ctx, id, d, size, fill)
			}
			return err
		})
	}
	d := s.place(id, role, s.kind)
	write := func(path string) error {
		fresh := new(*d)
		fresh.Path = path
		var err error
		var backing *domain.Disk
		switch {
		case d.Format == "qcow2":
			backing = baseOf(base)
			err = s.qemuImg.Create(ctx, fresh, size, backing)
		case !d.Block:
			err = sparse(path, size)
		}
		if err == nil && base != nil && backing == nil {
			err = s.qemuImg.CopyInto(ctx, base, fresh)
		}
		if err == nil && fill != nil {
			err = s.fill(ctx, id, fresh, size, fill)
		}
		return err
	}
	if d.Block {
		return s.volumes.Create(ctx, d.Path, size, write)
	}
	return makeFile(d.Path, write)
}

// fill calls write with a new disk, or with a raw file that it then copies to the disk.
func (s *storage) fill(ctx context.Context, id string, d *domain.Disk, size int64,
	write func(*domain.Disk) error) error {
	if d.Secret == "" && d.Pool == nil {
		return write(d)
	}
	plain := &domain.Disk{Path: newFolder(s.dir, id).file("disk.raw.empty"), Format: "raw"}
	err := sparse(plain.Path, size)
	if err == nil {
		err = write(plain)
	}
	if err == nil {
		err = s.qemuImg.CopyInto(ctx, plain, d)
	}
	return errors.Join(err, removeFiles(plain.Path))
}

// grow enlarges a disk to size bytes. It never shrinks one.
func (s *storage) grow(ctx context.Context, d *domain.Disk, size int64) error {
	if d.Pool != nil {
		return s.pool.Grow(ctx, d.Image(), size)
	}
	have, err := s.qemuImg.Size(ctx, d)
	switch {
	case err != nil || have >= size:
		return err
	case d.Block:
		return s.volumes.Grow(ctx, d.Path, size)
	}
	return s.qemuImg.Resize(ctx, d, size)
}

// remove removes disks, of which missing ones are no error.
func (s *storage) remove(ctx context.Context, id string, roles ...domain.Role) error {
	if s.kind == kindContainer {
		if err := container.Unmount(newFolder(s.dir, id).file(domain.RootFS)); err != nil {
			return err
		}
	}
	for _, role := range roles {
		for _, kind := range s.fileKinds() {
			if err := removeFiles(s.place(id, role, kind).Path); err != nil {
				return err
			}
		}
		if s.volumes != nil && role != domain.Rescue {
			if err := s.volumes.Remove(ctx, s.place(id, role, "lvm").Path); err != nil {
				return err
			}
		}
		if d := s.pool.find(id, role); d != nil {
			if err := removeFiles(numberFile(s.pool.folder(id), role)); err != nil {
				return err
			}
			if err := s.pool.leave(ctx, d.Image()); err != nil { // else the next add or removeAll does
				return err
			}
		}
	}
	return nil
}

// removeAll removes the instance's folder and disks.
func (s *storage) removeAll(ctx context.Context, id string) error {
	pooled := slices.DeleteFunc(slices.Clone(diskRoles),
		func(role domain.Role) bool { return s.pool.find(id, role) == nil })
	if err := s.remove(ctx, id, pooled...); err != nil { // only the folder names them
		return err
	}
	if err := newFolder(s.dir, id).remove(); err != nil {
		return err
	}
	if err := s.remove(ctx, id, diskRoles...); err != nil || s.pool == nil {
		return err
	}
	return s.pool.release(ctx, id+"_")
}

// space returns the size of the storage and its free part, in bytes.
func (s *storage) space(ctx context.Context) (total, free int64, err error) {
	switch s.kind {
	case "lvm":
		return s.volumes.Space(ctx)
	case "rbd":
		return s.pool.Space(ctx)
	}
	return diskspace.Of(nearestDir(s.dir))
}
