package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	statefile "github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// Cloud has what a server keeps beside the state.
type Cloud struct {
	Objects *objectstore.Store
	Images  *store.Set
	// Keys returns the key files that all servers share, by name.
	Keys    func() (map[string][]byte, error)
	Version string // of the program
}

const (
	// parallelPacks is the number of packs that are written or read at once.
	parallelPacks = 4
	// cloudStall ends an attempt without progress, because the servers keep deleted data while it lasts.
	cloudStall = 10 * time.Minute
)

var errCloudStalled = structs.Errorf(structs.KindTimeout, "the backup has made no progress for %s", cloudStall)

// saveCloud is the step of backups.CloudTask.
func (s *Service) saveCloud(ctx context.Context, task *tasks.Task) error {
	rd, b, err := s.awaitPrune(ctx, structs.InstanceBackupID(task.Subject))
	if err != nil || b == nil {
		return err
	}
	t, err := s.Targets.own(b.Target)
	if err != nil { // as KindUnavailable, it makes another server try
		return structs.Errorf(structs.KindUnavailable, "%v", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(cloudStall, func() { cancel(errCloudStalled) })
	defer watchdog.Stop()
	w := &cloudWriter{folder: folderIn(t, b.Key), limit: rate.NewLimiter(rate.Inf, 0),
		progress: func() { watchdog.Reset(cloudStall) }}
	if s.Rate > 0 {
		w.limit = rate.NewLimiter(rate.Limit(s.Rate), backups.ChunkSize)
	}
	err = s.writeCloud(ctx, rd, t, b, w)
	if errors.Is(context.Cause(ctx), errCloudStalled) {
		return errCloudStalled
	}
	return err
}

// awaitPrune returns a backup that is being made, or nil, when no chunks are being removed from its folder.
func (s *Service) awaitPrune(ctx context.Context, id structs.InstanceBackupID) (rd state.Reader, b *backups.Backup,
	err error) {
	err = wait.Poll(ctx, wait.Backoff{Min: 50 * time.Millisecond, Max: 5 * time.Second}, func() (_ bool, err error) {
		rd, err = s.core.Read(ctx)
		if err != nil {
			return false, err
		}
		b = backups.Get(rd, id)
		if b == nil || b.Status != backups.Creating {
			b = nil
		}
		return b == nil || !backups.Pruning(rd, b.Key), nil
	})
	return rd, b, err
}

// writeCloud saves the state rd with the data that it names, which backups.HoldsData keeps meanwhile.
func (s *Service) writeCloud(ctx context.Context, rd state.Reader, t *target.Target, b *backups.Backup,
	w *cloudWriter) error {
	m, own := newManifest(b), cloudSource(rd)
	m.Consistency = "frozen"
	if now, ok := s.core.WallClock().Trusted(); ok { // with a wrong date, the leader would begin the next run at once
		m.CreatedAt = now.UTC()
	}
	m.Cloud = &target.Cloud{ClusterID: own.ID, Region: own.Name, Version: s.Cloud.Version}
	// The state in a backup has its own run as under way, so a restored cloud comes here again.
	if _, err := w.folder.Manifest(ctx, m.ID); err == nil {
		return (&targetScan{Service: s, target: t, readOnly: backups.AwaitsTakeOver(rd)}).folder(ctx, b.Key)
	}
	if err := s.claim(ctx, t); err != nil {
		return err
	}
	keys, err := s.Cloud.Keys()
	if err != nil {
		return err
	}
	saved := target.Disk{Name: target.StateDisk}
	if err := w.write(ctx, &saved, rd.Persist); err != nil {
		return err
	}
	w.disks = []target.Disk{saved}
	w.remember(ctx, rd, b.Key)
	if err := w.writeShelf(ctx, keyShelf(keys)); err != nil {
		return err
	}
	for _, from := range s.shelves(rd) {
		if err := w.writeShelf(ctx, from); err != nil {
			return err
		}
	}
	m.Disks, m.Cloud.Lost = w.disks, w.lost
	if len(w.lost) > 0 {
		s.Logger.Error("backup lacks images or objects whose data no server has", "backup_id", b.ID,
			"count", len(w.lost), "first", w.lost[0])
	}
	if err := s.commit(ctx, t, b.Key, m); err != nil {
		return err
	}
	statefile.Record(ctx, s.core, m.CreatedAt)
	return nil
}

// keyShelf has the key files as one pack.
func keyShelf(keys map[string][]byte) shelf {
	from := shelf{open: func(_ context.Context, f target.File) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(keys[f.Name])), nil
	}}
	d := target.Disk{Name: target.KeysDisk}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		d.Files = append(d.Files, target.File{Name: name, Size: int64(len(keys[name]))})
	}
	from.packs = []target.Disk{d}
	return from
}

// cloudWriter collects the disks of one backup of the cloud.
type cloudWriter struct {
	folder   *target.Folder
	limit    *rate.Limiter
	progress func()
	known    map[string]target.Disk // the packs of the last backup, by name

	disks []target.Disk
	mu    sync.Mutex // guards lost
	lost  []string
}

// remember reads the packs of the folder's newest backup. Without them, all data is read again.
func (w *cloudWriter) remember(ctx context.Context, rd state.Reader, k backups.Key) {
	w.known = map[string]target.Disk{}
	last := newest(backups.InFolder(rd, k))
	if last == nil {
		return
	}
	m, err := w.folder.Manifest(ctx, string(last.ID))
	if err != nil {
		return
	}
	for _, d := range m.Disks {
		if d.Name != target.KeysDisk { // only the names of images and objects stand for their content
			w.known[d.Name] = d
		}
	}
}

func (w *cloudWriter) write(ctx context.Context, d *target.Disk, fill func(io.Writer) error) error {
	pace := func(bytes int) error { return w.limit.WaitN(ctx, bytes) }
	return w.folder.WriteDisk(ctx, d, pace, func(to io.Writer) error {
		return fill(progressWriter{to, w.progress})
	})
}

type progressWriter struct {
	io.Writer
	progress func()
}

func (w progressWriter) Write(p []byte) (int, error) {
	w.progress()
	return w.Writer.Write(p)
}

func (w *cloudWriter) writeShelf(ctx context.Context, from shelf) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallelPacks)
	for i := range from.packs {
		group.Go(func() error { return w.writePack(running, from, &from.packs[i]) })
	}
	err := group.Wait()
	w.disks = append(w.disks, slices.DeleteFunc(from.packs, func(d target.Disk) bool { return d.Size == 0 })...)
	return err
}

// writePack stores the files of a pack. One that the servers have lost is taken from the last backup, or else left
// out: it would keep the rest of the cloud from ever being saved.
func (w *cloudWriter) writePack(ctx context.Context, from shelf, d *target.Disk) error {
	defer w.progress()
	if old := w.known[d.Name]; slices.Equal(old.Files, d.Files) {
		whole, err := w.folder.HasDisk(ctx, &old)
		if whole || err != nil {
			d.Size, d.Chunks = old.Size, old.Chunks
			return err
		}
	}
	gone := map[target.File]bool{} // from the servers
	for {
		var failed target.File
		err := w.write(ctx, d, func(to io.Writer) (err error) {
			for _, f := range d.Files {
				if gone[f] {
					err = w.copySaved(ctx, from.prefix, f, to)
				} else {
					err = from.copy(ctx, f, to)
				}
				if err != nil {
					failed = f
					return err
				}
			}
			return nil
		})
		switch {
		case failed.Name == "" || !isLoss(err):
			return err
		case !gone[failed]:
			gone[failed] = true
		default:
			w.mu.Lock()
			w.lost = append(w.lost, from.prefix+failed.Name)
			w.mu.Unlock()
			d.Files = slices.DeleteFunc(d.Files, func(f target.File) bool { return f == failed })
		}
	}
}

// isLoss reports whether a read has failed because the data is gone for good.
func isLoss(err error) bool {
	return structs.IsKind(err, structs.KindNotFound) || structs.IsChanged(err) || errors.Is(err, target.ErrDamaged)
}

// copySaved copies a file from the last backup, or returns KindNotFound.
func (w *cloudWriter) copySaved(ctx context.Context, prefix string, f target.File, to io.Writer) error {
	for name, d := range w.known {
		if !strings.HasPrefix(name, prefix) || !slices.Contains(d.Files, f) {
			continue
		}
		for other, data := range w.folder.OpenDisk(ctx, &d).Files {
			if other == f {
				_, err := io.Copy(to, data)
				return err
			}
		}
	}
	return structs.Errorf(structs.KindNotFound, "the last backup lacks %s%s", prefix, f.Name)
}
