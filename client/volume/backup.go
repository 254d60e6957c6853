package volume

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/kilonova-cloud/kilonova/client/volume/increment"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// backUp uploads the data of a backup, and then its index. The data is an increment if the parent has an
// index, and otherwise a qcow2 file. The backup is complete without its own index.
func (a *Agent) backUp(ctx context.Context, s Store, as *volumes.Assignment) error {
	data, err := a.scratch(as.Image.ID)
	if err != nil {
		return err
	}
	defer discard(data)
	index, err := a.newIndexFile(as.Image.ID + ".index")
	if err != nil {
		return err
	}
	defer discard(index)
	var format string
	err = a.fillScratch(ctx, func(ctx context.Context) (err error) {
		format, err = a.readBackup(ctx, s, as, data, index)
		return err
	})
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var indexErr error
	wg.Go(func() { indexErr = completeIndex(ctx, index, data, format) })
	err = a.cfg.Upload(ctx, as.Image.ID, format, data.Name(), as.SizeGiB<<30)
	if wg.Wait(); err != nil {
		return err
	}
	if indexErr == nil {
		indexErr = a.cfg.Upload(ctx, as.Backup.IndexID, "raw", index.Name(), 0)
	}
	if indexErr != nil {
		a.cfg.Logger.Warn("backup has no index", "backup_id", as.Job.BackupID, "error", indexErr)
	}
	return nil
}

// readBackup writes the data of a backup to a file, and returns its format. With an increment it also
// writes the index.
func (a *Agent) readBackup(ctx context.Context, s Store, as *volumes.Assignment, data, index *os.File) (string, error) {
	parent, err := a.openParent(ctx, as.Backup)
	if err != nil {
		return "", err
	}
	defer parent.close()
	var disk *driver.Volume
	var changes *Changes
	var release func()
	if t, ok := s.(Tracker); ok && as.Job.SnapshotID == "" {
		disk, changes, release, err = t.ExportChanges(ctx, &as.Layout, parent.mark, string(as.Job.BackupID))
	} else {
		disk, release, err = s.Export(ctx, &as.Layout, as.Job.SnapshotID)
	}
	if err != nil {
		return "", err
	}
	defer release()
	if parent.Index != nil {
		if err := compare(ctx, disk, changes, parent.Index, index, data); !errors.Is(err, errShrunk) {
			return volumes.IncrementFormat, Classify(err)
		}
	}
	return "qcow2", qemuimg.Read(ctx, disk, data.Name(), "qcow2")
}

// errShrunk says that a disk is smaller than its parent, as with a shorter header of its encryption.
var errShrunk = errors.New("the disk is smaller than that of the parent")

// compare writes the index and the increment of an exported disk.
func compare(ctx context.Context, disk *driver.Volume, changes *Changes, parent *increment.Index,
	index, data *os.File) error {
	conns := make(connections, increment.Readers)
	d, changed := increment.Disk{ReaderAt: conns}, int64(0)
	for range increment.Readers {
		conn, err := dial(ctx, disk)
		if err != nil {
			return err
		}
		defer conn.Close()
		d.Size = conn.Size
		conns <- conn
	}
	if d.Size < parent.Size {
		return errShrunk
	}
	if changes != nil {
		for _, e := range changes.Extents {
			d.Extents, changed = append(d.Extents, increment.Extent(e)), changed+e.Length
		}
	}
	// After a guest has trimmed its free space, most changes are holes, which the map leaves out.
	if d.Tracked = changes != nil && changed < d.Size/2; !d.Tracked {
		source, err := qemuimg.DiskOf(disk)
		if err != nil {
			return err
		}
		ranges, err := qemuimg.Map(ctx, source)
		if err != nil {
			return err
		}
		d.Extents = withData(ranges)
	}
	return increment.Compare(ctx, d, parent, index, data)
}

// connections has the idle connections to an export.
type connections chan *nbd.Conn

// ReadAt reads a range within the export. Calls may be concurrent.
func (idle connections) ReadAt(p []byte, offset int64) (int, error) {
	conn := <-idle
	defer func() { idle <- conn }()
	if err := conn.Read(p, offset); err != nil {
		return 0, err
	}
	return len(p), nil
}

func dial(ctx context.Context, disk *driver.Volume) (*nbd.Conn, error) {
	if disk.NBD == nil || disk.NBD.Socket == "" {
		return nil, structs.Errorf(structs.KindNotSupported, "incremental backups need a volume on an NBD socket")
	}
	return nbd.Dial(ctx, disk.NBD.Socket, disk.NBD.Export)
}

// applyIncrements applies increments to a disk that begins with the data of the full backup in a file.
func (a *Agent) applyIncrements(ctx context.Context, full File, increments []*images.Image, to *driver.Volume) error {
	base, err := qemuimg.UserImage(full.Path, full.Format)
	if err != nil {
		return err
	}
	size, err := qemuimg.Size(ctx, base)
	for _, img := range increments {
		if err == nil {
			size, err = a.applyIncrement(ctx, img, size, to)
		}
	}
	return Classify(err)
}

// applyIncrement applies one increment to a disk, and returns the size of the result.
func (a *Agent) applyIncrement(ctx context.Context, img *images.Image, size int64, to *driver.Volume) (int64, error) {
	f, release, err := a.open(ctx, img)
	if err != nil {
		return 0, err
	}
	defer release()
	conn, err := dial(ctx, to)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if size, err = increment.Apply(f, conn, size, conn.Size); err != nil {
		return 0, err
	}
	return size, conn.Flush()
}

// open opens the data of an image in its own format.
func (a *Agent) open(ctx context.Context, img *images.Image) (f *os.File, closeIt func(), err error) {
	file, release, err := a.cfg.Image(ctx, img, []string{img.DiskFormat})
	if err != nil {
		return nil, nil, err
	}
	if f, err = os.Open(file.Path); err != nil {
		release()
		return nil, nil, err
	}
	return f, func() {
		_ = f.Close()
		release()
	}, nil
}
