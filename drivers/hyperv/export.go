package hyperv

import (
	"context"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// exported has the drives that a cold migration carries, with the names of their files, in the guest's
// order. Swap is made anew, and the agent carries the config drive.
var exported = []drive{
	{Role: roleRoot, File: "root.vhdx"}, {Role: roleISO, File: "image.iso", CD: true},
	{Role: ephemeralRole(0), File: "ephemeral0.vhdx"}, {Role: ephemeralRole(1), File: "ephemeral1.vhdx"},
}

// ExportDisks implements driver.Driver.
func (d *Driver) ExportDisks(ctx context.Context, req *driver.MigrateRequest) (files []*driver.DiskFile, err error) {
	err = d.with(ctx, req.InstanceRef, method{name: "export"}, func(g *guest) error {
		if err := g.isOff(); err != nil {
			return err
		}
		if err := g.withoutCheckpoints(ctx); err != nil {
			return err
		}
		for _, e := range exported {
			d := g.record.drive(withRole(e.Role))
			if d == nil || d.File == "" {
				continue
			}
			file, err := g.export(ctx, d, filepath.Join(req.DiskDir, e.File))
			if err != nil {
				return err
			}
			files = append(files, file)
		}
		return nil
	})
	return files, err
}

func (g *guest) export(ctx context.Context, d *drive, path string) (*driver.DiskFile, error) {
	file := &driver.DiskFile{Path: path, Format: "vhdx"}
	var err error
	if d.CD {
		file.Format = "iso"
		err = g.copyFile(ctx, g.file(d.File), path)
	} else {
		err = g.flatten(ctx, d, path, true)
	}
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	file.Size = info.Size()
	return file, nil
}

// ImportDisks implements driver.Driver.
func (d *Driver) ImportDisks(ctx context.Context, req *driver.MigrateRequest) error {
	if req.Spec == nil {
		return invalid("ImportDisks needs a spec")
	}
	spec := *req.Spec
	spec.InstanceRef = req.InstanceRef
	return d.with(ctx, req.InstanceRef, method{name: "import", absent: true}, func(g *guest) error {
		if err := g.replaceable(req.InstanceRef); err != nil {
			return err
		}
		g.remember(spec.Volumes...)
		if !g.shapedBy(req.InstanceRef) {
			if err := g.shape(ctx, &spec, func(r *record) error {
				return g.importDisks(ctx, r, &spec, req.DiskDir)
			}); err != nil {
				return err
			}
		}
		return g.finish(ctx, false)
	})
}

func (g *guest) importDisks(ctx context.Context, r *record, spec *driver.InstanceSpec, dir string) error {
	if root := spec.RootVolume(); root != nil {
		if err := r.put(volumeDrive(root)); err != nil {
			return err
		}
	}
	for _, d := range exported {
		from := filepath.Join(dir, d.File)
		d.File = fileName(d.Role, g.call, d.CD)
		if !exists(from) && !exists(g.file(d.File)) { // an earlier attempt may have moved it
			continue
		}
		if err := r.putMade(d, g.moveFile(ctx, from, g.file(d.File))); err != nil {
			return err
		}
	}
	if r.drive(func(d drive) bool { return bootRanks[d.Role] > 0 }) == nil {
		return conflict("%s has no disk that a Hyper-V host has exported", dir)
	}
	return nil
}

// moveFile renames a file, or copies it to another volume.
func (h *host) moveFile(ctx context.Context, from, to string) error {
	if exists(to) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return fileError(err)
	}
	if h.machine.ClearSparse(from) == nil && h.machine.Rename(from, to) == nil {
		return nil
	}
	return h.copyIn(ctx, from, to)
}
