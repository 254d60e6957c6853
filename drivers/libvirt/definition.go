package libvirt

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// definition is what a domain is made of besides the disks in the storage.
type definition struct {
	spec *driver.InstanceSpec
	// operation is the one that shaped the guest; see driver.InstanceStatus.
	operation string
	// old is the guest that the definition replaces, or nil. Its machine type and base image are kept.
	old *guest
	// previousCPU is the processor model of a guest that comes from another host.
	previousCPU string
	// rescue says that spec.Image is a rescue image, whose disk exists.
	rescue bool
}

// Redefine replaces the guest's definition for its next start. Errors: ErrConflict if the definition
// has disks that were attached behind the driver's back, and those of Create.
func (d *Driver) Redefine(ctx context.Context, spec *driver.InstanceSpec) error {
	h, g, unlock, err := d.beginPower(ctx, spec.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	_, err = h.define(ctx, definition{spec: spec, operation: g.meta.Operation, old: g})
	if g.meta.Rescue != "" && (isKind(err, driver.KindInvalid) || isKind(err, driver.KindConflict)) {
		// After a mere refusal, the agent would start the rescue system.
		return driver.Errorf(driver.KindInternal, "instance %s cannot leave its rescue: %v", g.id, err)
	}
	if err != nil {
		return err
	}
	return h.removeRescue(ctx, g)
}

// plan returns the plan of a domain without its disks. It touches nothing.
func (h *host) plan(ctx context.Context, def definition) (*domain.Plan, error) {
	spec := *def.spec
	if err := checkSpec(&spec); err != nil {
		return nil, err
	}
	platform, _, err := h.platform(ctx)
	if err != nil {
		return nil, err
	}
	f := newFolder(h.cfg.InstancesDir, spec.InstanceID)
	plan := &domain.Plan{Settings: &h.cfg.Settings, Host: platform, Spec: &spec, Dir: f.path(), SocketDir: f.sockets(),
		PreviousCPU: def.previousCPU, ClearTPM: len(spec.Key) > 0 && h.hasClearTPM(spec.InstanceID),
		LockedTPM: len(spec.Key) == 0 && h.hasTPMState(spec.InstanceID, true)}
	if plan.Name, err = h.nameFor(ctx, &spec); err != nil {
		return nil, err
	}
	if h.cfg.containers() {
		plan.RootID, err = f.rootID()
		if err != nil {
			return nil, fileError(describe("read the ids of", spec.InstanceID), err)
		}
	}
	meta := metadata{Name: spec.Name, Hostname: spec.Hostname, Project: spec.ProjectID, User: spec.UserID,
		Generation: spec.Generation, Operation: def.operation, Folder: f.path(), Admin: adminOf(spec.Properties())}
	if def.old != nil {
		meta.Image, spec.MachineType, plan.PreviousCPU = def.old.meta.Image, def.old.machine, def.old.cpuModel
	}
	if def.rescue {
		plan.Rescue, spec.Image = spec.Image, nil
		meta.Rescue, meta.Admin = spec.OperationID, adminOf(plan.Rescue.Properties)
	} else if spec.Image != nil {
		meta.Image = spec.Image.ID
	}
	own, err := meta.marshal()
	if err != nil {
		return nil, err
	}
	nova, err := novaMetadata(&spec, meta.Image)
	plan.Metadata = own + nova
	return plan, err
}

// checkPlan refuses a spec of which this host can make no domain, before any disk is touched.
func (h *host) checkPlan(ctx context.Context, def definition) error {
	plan, err := h.plan(ctx, def)
	if err != nil {
		return err
	}
	id, kind := def.spec.InstanceID, h.kindFor(plan.Spec)
	if root := h.storage.find(id, domain.Root); root != nil && def.old != nil {
		plan.Disks = []domain.Disk{*root}
	} else if !h.bootsFromVolume(def.spec) {
		plan.Disks = []domain.Disk{*h.storage.place(id, domain.Root, kind)}
	}
	if def.rescue {
		plan.Disks = slices.Insert(plan.Disks, 0, *h.storage.place(id, domain.Rescue, kind))
	}
	if err := addConfigDrive(plan); err != nil {
		return err
	}
	_, err = plan.Build()
	return cmp.Or(err, h.checkOwnDisks(def.old))
}

// bootsFromVolume reports whether a volume takes the place of the instance's root disk. A root disk
// that exists is never dropped for one.
func (h *host) bootsFromVolume(spec *driver.InstanceSpec) bool {
	return spec.RootVolume() != nil && h.storage.find(spec.InstanceID, domain.Root) == nil
}

// hasRootDisk reports whether a guest has, or should have, a root disk on this host.
func (h *host) hasRootDisk(g *guest) bool {
	return len(g.volumes) == 0 || h.storage.find(g.id, domain.Root) != nil ||
		slices.ContainsFunc(g.disks, func(d guestDisk) bool { return h.roleOf(g.id, d.path) == domain.Root })
}

// checkOwnDisks refuses to go on with a guest that writes to a disk which the driver has not made,
// such as the overlay of a snapshot made with virsh. A new definition or a move would lose it.
func (h *host) checkOwnDisks(g *guest) error {
	if g == nil {
		return nil
	}
	for _, d := range g.disks {
		if !d.readOnly && !d.isConfigDrive() && h.roleOf(g.id, d.path) == "" {
			return conflict("instance %s has the disk %q, which the driver has not made; detach or merge it with "+
				"virsh first", g.id, d.path)
		}
	}
	return nil
}

// roleOf returns the role of one of the instance's disks in the storage, or "" for another path.
// The disk need not exist: an interrupted call may have removed it before it changed the definition.
func (h *host) roleOf(id, path string) domain.Role {
	if path == h.storage.place(id, domain.Rescue, "").Path {
		return domain.Rescue
	}
	for _, role := range diskRoles {
		if strings.HasPrefix(path, domain.PoolPrefix+h.cfg.RBDPool+"/"+imagePrefix(id, role)) {
			return role
		}
		for _, kind := range []string{"qcow2", "raw", kindLUKS, "lvm"} {
			if (kind != "lvm" || h.storage.volumes != nil) && h.storage.place(id, role, kind).Path == path {
				return role
			}
		}
	}
	return ""
}

// addDisks adds the disks and boot files that the guest has.
func (h *host) addDisks(ctx context.Context, plan *domain.Plan, def definition) error {
	spec, f, suffix := plan.Spec, folder(plan.Dir), ""
	if def.rescue {
		rescue := h.storage.place(spec.InstanceID, domain.Rescue, h.kindFor(spec))
		rescue.Base, suffix = baseOf(diskOf(plan.Rescue)), rescueSuffix
		plan.Disks = append(plan.Disks, *rescue)
	}
	if !h.bootsFromVolume(spec) {
		root, err := h.rootDisk(ctx, spec.InstanceID, def.old, spec.Image)
		if err != nil {
			return err
		}
		plan.Disks = append(plan.Disks, *root)
	}
	for i, role := range ephemeralRoles {
		if d := h.storage.find(spec.InstanceID, role); d != nil && i < len(spec.Ephemerals()) {
			plan.Disks = append(plan.Disks, *d)
		}
	}
	if d := h.storage.find(spec.InstanceID, domain.Swap); d != nil && spec.SwapMiB > 0 {
		plan.Disks = append(plan.Disks, *d)
	}
	if iso := f.existing(isoFile); iso != "" {
		plan.Disks = append(plan.Disks, domain.Disk{Role: domain.ISO, Path: iso, Format: "raw"})
	}
	plan.Kernel, plan.Ramdisk = f.existing(kernelFile+suffix), f.existing(ramdiskFile+suffix)
	return addConfigDrive(plan)
}

func addConfigDrive(plan *domain.Plan) error {
	role, err := configDriveDevice(plan.Spec.ConfigDrivePath)
	if role != "" {
		plan.Disks = append(plan.Disks, domain.Disk{Role: role, Path: plan.Spec.ConfigDrivePath, Format: "raw"})
	}
	return err
}

// rootDisk returns the instance's root disk with its base image. QEMU can write the disk's header, so
// the file that it names must be known from g or image, or be one of the agent's images. g and image
// may be nil.
func (h *host) rootDisk(ctx context.Context, id string, g *guest, image *driver.Image) (*domain.Disk, error) {
	root := h.storage.find(id, domain.Root)
	if root == nil {
		return nil, driver.Errorf(driver.KindInternal, "the root disk of instance %s is missing in %s", id,
			newFolder(h.cfg.InstancesDir, id).path())
	}
	if root.Format != "qcow2" {
		return root, nil
	}
	path, err := disktool.BackingFile(root.Path)
	if err != nil || path == "" {
		return root, fileError(describe("read the root disk of", id), err)
	}
	if image != nil && image.Path == path {
		root.Base = diskOf(image)
		return root, nil
	}
	if root.Base = g.base(path); root.Base != nil {
		return root, nil
	}
	info, err := h.storage.qemuImg.Info(ctx, root.Path, root.Format)
	if err != nil {
		return nil, fileError(describe("read the root disk of", id), err)
	}
	if filepath.Dir(path) != h.cfg.imagesDir || info.BackingFormat != "qcow2" && info.BackingFormat != "raw" {
		return nil, invalid("the root disk of instance %s is an overlay on %s, which is no image of this host", id,
			path)
	}
	root.Base = &domain.Disk{Path: path, Format: info.BackingFormat}
	return root, nil
}

// define makes the domain known to libvirt, or replaces its definition.
func (h *host) define(ctx context.Context, def definition) (*guest, error) {
	plan, err := h.plan(ctx, def)
	if err != nil {
		return nil, err
	}
	if err := h.checkOwnDisks(def.old); err != nil {
		return nil, err
	}
	if err := h.addDisks(ctx, plan, def); err != nil {
		return nil, err
	}
	built, err := plan.Build()
	if err != nil {
		return nil, err
	}
	text, err := built.Marshal()
	if err != nil {
		return nil, driver.Errorf(driver.KindInternal, "write the domain's XML: %v", err)
	}
	if err := h.storage.pool.sign(ctx, def.spec); err != nil {
		return nil, err
	}
	g, err := h.defineXML(ctx, def.spec.InstanceID, text, golibvirt.DomainDefineValidate)
	if err != nil {
		return nil, err
	}
	return g, h.supplySecrets(ctx, def.spec)
}

// defineXML defines a domain. Do not validate libvirt's own text: for a disk on NFS, that of libvirt 9.0
// does not fit its schema.
func (h *host) defineXML(ctx context.Context, id, text string, flags golibvirt.DomainDefineFlags) (*guest, error) {
	// libvirt replaces a definition of the same uuid without asking whose it is.
	var foreign *foreignError
	if _, err := h.findAny(ctx, id); errors.As(err, &foreign) {
		return nil, conflict("instance %s cannot be made here: %v", id, foreign)
	}
	err := do(ctx, h.link, describe("define", id), func(s *session) error {
		_, err := defineDomain(s, text, flags)
		return err
	})
	if err != nil {
		return nil, err
	}
	g, err := h.find(ctx, id)
	if err == nil && g == nil {
		err = driver.Errorf(driver.KindInternal, "instance %s was defined and is not there; somebody else removes "+
			"domains", id)
	}
	return g, err
}

// definer is the part of a session that defineDomain needs.
type definer interface {
	DomainDefineXMLFlags(string, golibvirt.DomainDefineFlags) (golibvirt.Domain, error)
}

// defineDomain tries again if libvirtd cannot read its own schema. That happens if it validates its first two
// definitions at once, because libxml2 sets up its types without a lock.
func defineDomain(s definer, text string, flags golibvirt.DomainDefineFlags) (golibvirt.Domain, error) {
	handle, err := s.DomainDefineXMLFlags(text, flags)
	if err != nil && strings.Contains(err.Error(), "Unable to parse RelaxNG schema") {
		return s.DomainDefineXMLFlags(text, flags)
	}
	return handle, err
}

// xmlOf returns one of the forms of a guest's definition.
func (h *host) xmlOf(ctx context.Context, g *guest, flags golibvirt.DomainXMLFlags) (string, error) {
	return call(ctx, h.link, describe("read the definition of", g.id), func(s *session) (string, error) {
		return s.DomainGetXMLDesc(g.domain, flags)
	})
}

// liveXML returns the guest as it runs, or its definition if it is off.
func (h *host) liveXML(ctx context.Context, g *guest) (*libvirtxml.Domain, error) {
	return h.parsedXML(ctx, g, 0)
}

// inactiveXML returns the definition for the guest's next start.
func (h *host) inactiveXML(ctx context.Context, g *guest) (*libvirtxml.Domain, error) {
	return h.parsedXML(ctx, g, golibvirt.DomainXMLInactive)
}

// migratableXML returns the running guest in the form that another libvirtd accepts.
func (h *host) migratableXML(ctx context.Context, g *guest) (*libvirtxml.Domain, error) {
	return h.parsedXML(ctx, g, golibvirt.DomainXMLMigratable|golibvirt.DomainXMLSecure)
}

func (h *host) parsedXML(ctx context.Context, g *guest, flags golibvirt.DomainXMLFlags) (*libvirtxml.Domain, error) {
	text, err := h.xmlOf(ctx, g, flags)
	if err != nil {
		return nil, err
	}
	d := &libvirtxml.Domain{}
	if err := d.Unmarshal(text); err != nil || d.Devices == nil {
		return nil, driver.Errorf(driver.KindInternal, "the XML of instance %s is not understood: %v", g.id, err)
	}
	return d, nil
}
