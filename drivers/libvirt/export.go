package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// An export has the root and the ephemeral disk as ROLE.qcow2, those of plainFiles that the guest has,
// the state of its TPM as tpm-VERSION-FILE, its machine type and its processor model. The swap disk
// is made anew. Volumes stay where they are. Encrypted files stay encrypted. Of a disk in Ceph it has
// the number, as ROLE.rbd, and an empty ROLE.qcow2, which an older driver refuses.
const (
	machineFile = "machine"
	cpuFile     = "cpu" // an export without it counts as one of domain.BasicCPU
	tpmPrefix   = "tpm-"
)

var (
	exportedRoles = []domain.Role{domain.Root, domain.Ephemeral, domain.Ephemeral1}
	plainFiles    = []string{isoFile, kernelFile, ramdiskFile, domain.NVRAM, domain.SecureNVRAM}
	tpmVersions   = []string{"tpm1.2", "tpm2"}
)

// ExportDisks writes what a stopped guest consists of into req.DiskDir. Errors: ErrConflict if it runs,
// or has disks that the driver has not made.
func (d *Driver) ExportDisks(ctx context.Context, req *driver.MigrateRequest) ([]*driver.DiskFile, error) {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	p, err := h.settled(ctx, g)
	if err != nil {
		return nil, err
	}
	if p.on() {
		return nil, conflict("instance %s is not stopped; stop it before it is exported", g.id)
	}
	if err := h.checkOwnDisks(g); err != nil {
		return nil, err
	}
	if err := h.export(ctx, g, req.DiskDir); err != nil {
		return nil, fileError(describe("export", g.id), err)
	}
	entries, err := os.ReadDir(req.DiskDir)
	var files []*driver.DiskFile
	for _, e := range entries {
		file := &driver.DiskFile{Path: filepath.Join(req.DiskDir, e.Name()), Format: "raw"}
		if strings.HasSuffix(e.Name(), ".qcow2") {
			file.Format = "qcow2"
		}
		if info, err := e.Info(); err == nil {
			file.Size = info.Size()
		}
		files = append(files, file)
		err = errors.Join(err, atomicfile.Sync(file.Path)) // the agent does not repeat an export that has returned
	}
	err = errors.Join(err, atomicfile.Sync(req.DiskDir))
	return files, fileError(describe("export", g.id), err)
}

func (h *host) export(ctx context.Context, g *guest, dir string) error {
	var disks []*domain.Disk
	if h.hasRootDisk(g) {
		root, err := h.rootDisk(ctx, g.id, g, nil)
		if err != nil {
			return err
		}
		disks = append(disks, root)
	}
	for _, role := range ephemeralRoles {
		if disk := h.storage.find(g.id, role); disk != nil {
			disks = append(disks, disk)
		}
	}
	for _, disk := range disks {
		var err error
		if to := exportedDisk(dir, disk.Role); disk.Pool != nil {
			err = errors.Join(sparse(to, 0), writeNumber(dir, disk.Role, readNumber(g.folder.path(), disk.Role)))
		} else {
			err = h.storage.qemuImg.CopyTo(ctx, disk, to, "qcow2")
		}
		if err != nil {
			return err
		}
	}
	files, err := h.tpmFiles(g)
	if err != nil {
		return err
	}
	for _, name := range plainFiles {
		if path := g.folder.existing(name); path != "" {
			files[name] = path
		}
	}
	for name, path := range files {
		if err := errors.Join(removeFiles(filepath.Join(dir, name)),
			copyOnce(path, filepath.Join(dir, name))); err != nil {
			return err
		}
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, machineFile), []byte(g.machine), 0o600),
		os.WriteFile(filepath.Join(dir, cpuFile), []byte(g.cpuModel+"\n"), 0o600))
}

func exportedDisk(dir string, role domain.Role) string {
	return filepath.Join(dir, string(role)+".qcow2")
}

// tpmFiles returns the paths of the state of a guest's TPM by their names in an export.
func (h *host) tpmFiles(g *guest) (map[string]string, error) {
	files := map[string]string{}
	for _, version := range tpmVersions {
		paths, _ := filepath.Glob(filepath.Join(h.cfg.TPMStateDir, g.id, version, "[^.]*")) // the pattern is valid
		for _, path := range paths {
			files[tpmPrefix+version+"-"+filepath.Base(path)] = path
		}
	}
	if g.hasTPM && len(files) == 0 && !g.folder.startedAt().IsZero() {
		return nil, invalid("the state of the TPM of instance %s is not in %s; set tpm_state_dir to where libvirt "+
			"keeps it", g.id, h.cfg.TPMStateDir)
	}
	return files, nil
}

// ImportDisks makes a stopped guest of an export, with the flavor of req.Spec. Errors: ErrConflict if
// another operation's guest is here, and those of Create.
func (d *Driver) ImportDisks(ctx context.Context, req *driver.MigrateRequest) error {
	if req.Spec == nil {
		return invalid("instance %s: the import has no spec", req.InstanceID)
	}
	h, g, unlock, err := d.beginArrival(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	if g != nil && g.meta.Operation == req.OperationID {
		return nil
	}
	if g != nil {
		return alreadyHere(g)
	}
	spec := *req.Spec
	if machine, err := os.ReadFile(filepath.Join(req.DiskDir, machineFile)); err == nil {
		spec.MachineType = string(machine)
	}
	def := definition{spec: &spec, operation: req.OperationID, previousCPU: domain.BasicCPU}
	if model, err := os.ReadFile(filepath.Join(req.DiskDir, cpuFile)); err == nil {
		def.previousCPU = strings.TrimSpace(string(model))
	}
	if err := h.checkPlan(ctx, def); err != nil {
		return err
	}
	if err := h.prepareFolder(ctx, req.InstanceRef); err != nil {
		return err
	}
	if err := h.importFiles(ctx, &spec, req.DiskDir); err != nil {
		return fileError(describe("import", req.InstanceID), err)
	}
	if err := h.fitDisks(ctx, &spec, nil); err != nil {
		return err
	}
	_, err = h.define(ctx, def)
	return err
}

// beginArrival is beginPower for the destination of a move, where the guest may be nil.
func (d *Driver) beginArrival(ctx context.Context, ref driver.InstanceRef) (*host, *guest, func(), error) {
	if !isInstanceID(ref.InstanceID) {
		return nil, nil, nil, invalid("instance id %q is no uuid in lower case with hyphens", ref.InstanceID)
	}
	h, unlock, err := d.begin(ctx, ref)
	if err != nil {
		return nil, nil, nil, err
	}
	g, err := h.find(ctx, ref.InstanceID)
	if err == nil {
		err = h.fences.Admit(ref, g.generation())
	}
	if err != nil {
		unlock()
		return nil, nil, nil, err
	}
	return h, g, unlock, nil
}

func alreadyHere(g *guest) error {
	return conflict("instance %s is here already, made by operation %s; destroy it first", g.id, g.meta.Operation)
}

func (h *host) importFiles(ctx context.Context, spec *driver.InstanceSpec, dir string) error {
	id, store := spec.InstanceID, h.storageFor(spec)
	for _, role := range exportedRoles {
		if path := exportedDisk(dir, role); role == domain.Root && spec.RootVolume() == nil || isFile(path) {
			if err := store.importDisk(ctx, id, role, path); err != nil {
				return err
			}
		}
	}
	f := newFolder(h.cfg.InstancesDir, id)
	for _, name := range plainFiles {
		if path := filepath.Join(dir, name); isFile(path) {
			if err := linkOrCopy(path, f.file(name)); err != nil {
				return err
			}
		}
	}
	return h.importTPM(id, dir)
}

// importDisk treats the file like an image: it comes from another machine.
func (s *storage) importDisk(ctx context.Context, id string, role domain.Role, path string) error {
	if n := readNumber(filepath.Dir(path), role); n > 0 {
		if s.pool == nil {
			return pooledError(id, nil)
		}
		if err := s.pool.succeed(ctx, id, role, fmt.Sprint(imagePrefix(id, role), n), true); err != nil {
			return pooledError(id, err)
		}
		return nil
	}
	image := &driver.Image{ID: filepath.Base(path), Path: path, Format: "qcow2"}
	info, err := s.qemuImg.Inspect(ctx, image)
	if err != nil {
		return err
	}
	if info.Encrypted != (s.kind == kindLUKS) {
		return invalid("the encryption of the %s disk cannot be turned on or off", role)
	}
	if place := s.place(id, role, s.kind); place.Format == image.Format && s.kind != "rbd" {
		return linkOrCopy(path, place.Path)
	}
	return s.create(ctx, id, role, info.VirtualSize, diskOf(image), nil)
}

func (h *host) importTPM(id, dir string) error {
	for _, version := range tpmVersions {
		prefix := filepath.Join(dir, tpmPrefix+version+"-")
		paths, _ := filepath.Glob(prefix + "[^.]*") // the pattern is valid
		for _, path := range paths {
			target := filepath.Join(h.cfg.TPMStateDir, id, version, strings.TrimPrefix(path, prefix))
			if err := errors.Join(os.MkdirAll(filepath.Dir(target), 0o711), removeFiles(target),
				copyOnce(path, target)); err != nil {
				return err
			}
		}
	}
	return nil
}
