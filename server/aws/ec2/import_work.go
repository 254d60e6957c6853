package ec2

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2/bundle"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// keepImports is how long an import is listed after its end.
const keepImports = 7 * 24 * time.Hour

func (o *Options) openObject(ctx context.Context, caller policy.Caller, bucket, key string) (io.ReadCloser, int64,
	error) {
	if o.Objects == nil {
		return nil, 0, structs.Errorf(structs.KindNotSupported, "Imports need S3: server.s3.enabled is false.")
	}
	return o.Objects.Open(ctx, caller, bucket, key)
}

func readManifest(r io.Reader) (*bundle.Manifest, error) {
	m, err := bundle.Parse(r)
	if err == nil && (m.Type != "" && m.Type != "machine" || m.KernelID+m.RamdiskID != "") {
		return nil, structs.Errorf(structs.KindNotSupported, "A bundle must be a disk with its own kernel.")
	}
	return m, err
}

// importer returns the caller of an import: its access key, with its current rights.
func (o *Options) importer(source images.ObjectSource) (policy.Caller, error) {
	t, err := o.Verifier.Rights(source.Access)
	return t.Caller(o.Policy.Set()), err
}

// OpenImport returns the disk of an import and its size, for image.Options.
func (o *Options) OpenImport(ctx context.Context, source images.ObjectSource) (io.ReadCloser, int64, error) {
	if !o.Enabled {
		return nil, 0, structs.Errorf(structs.KindNoCapacity, "This server has no EC2 API.")
	}
	caller, err := o.importer(source)
	if err != nil {
		return nil, 0, err
	}
	data, size, err := o.openObject(ctx, caller, source.Bucket, source.Key)
	if err != nil || !source.Bundle {
		return data, size, err
	}
	defer data.Close()
	m, err := readManifest(data)
	if err != nil {
		return nil, 0, err
	}
	key, err := bundle.Key(o.Core.Stale()) // openObject has read the newest state
	if err != nil {
		return nil, 0, err
	}
	folder, _ := path.Split(source.Key)
	disk, err := m.Open(key, func(name string) (io.ReadCloser, error) {
		part, _, err := o.openObject(ctx, caller, source.Bucket, folder+name)
		if structs.IsKind(err, structs.KindNotFound) {
			err = structs.Errorf(structs.KindNotFound, "The part %q is not beside the manifest.", name)
		}
		return part, err
	})
	return disk, m.Size, err
}

// RunImports takes imports from step to step until ctx ends. Each step is one batch with the import's record,
// so any number of servers may run it.
func (o *Options) RunImports(ctx context.Context) {
	duty.Loop{Every: time.Second}.Run(ctx, func(*duty.Round) error { return o.advanceImports(ctx) })
}

// advanceImports returns the errors that it could not record in their imports.
func (o *Options) advanceImports(ctx context.Context) error {
	var errs []error
	_, trusted := o.Core.WallClock().Trusted()
	for seen := range ec2s.Imports(o.Core.Stale()) {
		c := &call{Options: o, ctx: ctx, project: seen.ProjectID}
		if !seen.EndedAt.IsZero() && (!trusted || c.now() < seen.EndedAt.Add(keepImports)) {
			continue
		}
		step := func(change func(*ec2s.Import) error) error {
			return c.atomically(func() error {
				old := ec2s.GetImport(c.state(), seen.ImageID)
				if old == nil || old.ModifyIndex != seen.ModifyIndex {
					return nil
				}
				i, before, expired := *old, c.state().Index(), !old.EndedAt.IsZero()
				if !expired {
					if err := change(&i); err != nil || i == *old && c.state().Index() == before {
						return err
					}
				}
				_, err := ec2s.ImportWrite.Propose(c.ctx, c.Core,
					&ec2s.ImportRequest{Import: i, Index: old.ModifyIndex, Remove: expired})
				return err
			})
		}
		err := duty.Guard(ctx, func() error { return step(c.advance) })
		if err != nil && !mayPass(err) {
			// If this fails, the next round meets the same error.
			err = step(func(i *ec2s.Import) error {
				if i.Failure != "" { // it cannot remove what it has made
					i.EndedAt = c.now()
				} else {
					i.Failure = err.Error()
				}
				return nil
			})
		}
		if err != nil && !structs.IsChanged(err) { // another server was faster
			errs = append(errs, fmt.Errorf("import of image %s: %w", seen.ImageID, err))
		}
	}
	return errors.Join(errs...)
}

// mayPass reports whether an error is of the cluster and not of the request.
func mayPass(err error) bool {
	// An import has no limit of attempts, so a panic or unreadable data must end it.
	if structs.IsKind(err, structs.KindInternal) {
		return errors.Is(err, context.Canceled)
	}
	return structs.Transient(err) || errors.Is(err, context.Canceled)
}

func importFailed(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

// advance takes the next step of an import, if it can.
func (c *call) advance(i *ec2s.Import) (err error) {
	if c.caller, err = c.importer(i.Source); err != nil {
		return err
	}
	r := c.state()
	img, v, s := images.GetImage(r, i.ImageID), volumes.GetVolume(r, i.VolumeID), volumes.GetSnapshot(r, i.SnapshotID)
	switch {
	case v != nil && (v.Status == volumes.Creating || v.Status == volumes.Downloading),
		s != nil && snapshotState(s) == "pending":
		return nil
	case i.Failure != "" || s != nil && snapshotState(s) == "completed":
		return c.endImport(i, img, v)
	case i.SnapshotID != "":
		return importFailed("The snapshot has failed, or was deleted.")
	case i.VolumeID != "" && (v == nil || v.Status != volumes.Available):
		return importFailed("The volume for the snapshot has failed, or was used.")
	case i.VolumeID != "":
		if s, err = c.Volume.CreateSnapshot(c.ctx, c.caller, volume.SnapshotSpec{VolumeID: v.ID,
			Description: &i.Description}); err == nil {
			i.SnapshotID = s.ID
		}
		return err
	case img == nil:
		return importFailed("The image was deleted.")
	case img.TaskID != "":
		return nil
	case img.Status != images.ImageActive:
		for t := range images.ImageTasksOf(r, img.ID) {
			return importFailed("%s", t.Message)
		}
		return c.Image.Import(c.ctx, c.caller, img.ID,
			image.ImportSpec{Method: images.ImportDownload, Object: &i.Source, AllMustSucceed: true})
	case i.Kind != ec2s.ImportSnapshot:
		i.Format, i.EndedAt = img.DiskFormat, c.now()
		return nil
	}
	if v, err = c.Volume.Create(c.ctx, c.caller, volume.Spec{Name: &img.Name, Origin: volumes.Origin{ImageID: img.ID},
		SizeGiB: imageGiB(img)}); err == nil {
		i.Format, i.VolumeID = img.DiskFormat, v.ID
	}
	return err
}

// endImport removes what is not the result of an import. The image of a bundle stays, to show its failure.
func (c *call) endImport(i *ec2s.Import, img *images.Image, v *volumes.Volume) (err error) {
	i.EndedAt = c.now()
	if v != nil && v.Status != volumes.Deleting {
		err = c.Volume.Delete(c.ctx, c.caller, v.ID,
			volume.DeleteOptions{Retire: i.Failure == "", Cascade: i.Failure != ""})
	}
	if err == nil && img != nil && i.Kind != ec2s.ImportBundle {
		err = c.Image.Delete(c.ctx, c.caller, img.ID)
	}
	return err
}
