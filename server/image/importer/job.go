package importer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// job is one attempt at an import.
type job struct {
	*Engine
	core   nomadlike.Core
	task   *images.ImageTask
	log    hclog.Logger
	failed []string // ids of the stores that could not store the image
	format string   // that check has found, or ""
}

// errGone ends an import whose image was deleted.
var errGone = structs.Errorf(structs.KindNotFound, "Image has been deleted, aborting import.")

// importImage executes images.StepImport. If the import itself fails, for example because the data
// is invalid, importImage records that in the ImageTask and returns nil. It returns an error only
// if another attempt may succeed.
func (e *Engine) importImage(ctx context.Context, core nomadlike.Core, work *tasks.Task) error {
	rd, err := core.Read(ctx)
	if err != nil {
		return err
	}
	t := images.GetImageTask(rd, structs.ImageTaskID(work.Subject))
	if t == nil || t.Status.Ended() {
		return nil // the previous attempt recorded the result, but its report was lost
	}
	t, err = images.ImageTaskClaim.Propose(ctx, core, &images.ImageTaskClaimRequest{
		ID: t.ID, Attempt: t.Attempt, ServerID: work.ServerID, Now: now()})
	if err != nil {
		return retryable(err)
	}
	j := &job{Engine: e, core: core, task: t, log: e.log.With("task", t.ID, "image", t.ImageID, "method", t.Method)}
	err = j.runWhileImageExists(ctx)
	switch unknown := new(unknownResult); {
	case err == nil:
		j.log.Info("image imported", "stores", t.Stores, "request_id", t.RequestID)
		return nil
	case ctx.Err() != nil || errors.As(err, &unknown):
		return err
	case structs.IsKind(err, structs.KindNoCapacity) && len(core.Cluster().Peers) > 1:
		return err // another server may have room
	case structs.IsKind(err, structs.KindForbidden) && !j.isCurrent(ctx):
		return retryable(err)
	}
	j.log.Warn("image import failed", "error", err, "request_id", t.RequestID)
	if err := j.fail(ctx, err); err != nil {
		return retryable(err)
	}
	return nil
}

// retryable changes the kind of an error, so that the worker starts another attempt.
func retryable(err error) error {
	return structs.Errorf(structs.KindUnavailable, "%w", err)
}

// isCurrent reports whether this is still the current attempt at the import.
func (j *job) isCurrent(ctx context.Context) bool {
	rd, err := j.core.Read(ctx)
	if err != nil {
		return false
	}
	t := images.GetImageTask(rd, j.task.ID)
	return t != nil && !t.Status.Ended() && t.Attempt == j.task.Attempt
}

// unknownResult is an error of the cluster, after which it is unknown whether a write was
// committed. The import has not failed: the next attempt reads the state and continues.
type unknownResult struct{ error }

func (u unknownResult) Unwrap() error { return u.error }

// markUnknown wraps errors of the cluster in unknownResult, and returns other errors unchanged.
func markUnknown(err error) error {
	if structs.IsKind(err, structs.KindUnavailable) || structs.IsKind(err, structs.KindTimeout) ||
		structs.IsKind(err, structs.KindNotLeader) {
		return unknownResult{err}
	}
	return err
}

func now() structs.Time { return structs.TimeOf(time.Now()) }

// image returns the image. It returns an error if the image was deleted or no longer belongs to
// this import.
func (j *job) image(ctx context.Context) (*images.Image, error) {
	rd, err := j.core.Read(ctx)
	if err != nil {
		return nil, unknownResult{err}
	}
	i := images.GetImage(rd, j.task.ImageID)
	switch {
	case i == nil:
		return nil, errGone
	case i.TaskID != j.task.ID:
		return nil, structs.Errorf(structs.KindConflict,
			"The image no longer belongs to this import: its status is %s.",
			i.Status)
	}
	return i, nil
}

// runWhileImageExists ends the import as soon as its image is deleted, however slow the source is.
func (j *job) runWhileImageExists(ctx context.Context) error {
	exists := func(r state.Reader) bool { return images.GetImage(r, j.task.ImageID) != nil }
	ctx, cancel := nomadlike.While(ctx, j.core.Stale, exists)
	defer cancel()
	err := j.run(ctx)
	if err != nil && !exists(j.core.Stale()) {
		return errGone
	}
	return err
}

// run makes the attempt: it stages and verifies the data, and then copies it to the stores.
func (j *job) run(ctx context.Context) error {
	i, err := j.image(ctx)
	if err != nil {
		return err
	}
	if j.task.Method == images.ImportCopy {
		return j.copy(ctx, i)
	}
	if !i.Staged() {
		if j.task.Method != images.ImportDownload && j.task.Source == nil {
			return structs.Errorf(structs.KindConflict, "the image has no staged data")
		}
		if i, err = j.download(ctx, i); err != nil {
			j.failed = j.task.Stores // none of them gets the data
			return err
		}
	}
	virtual, err := j.inspect(ctx, i)
	if err != nil {
		return err
	}
	return j.distribute(ctx, i, virtual)
}

func (j *job) open(ctx context.Context) (io.ReadCloser, int64, error) {
	switch {
	case j.task.Source != nil:
		return j.openRegion(ctx)
	case j.task.Object == nil:
		return j.opts.Fetch.Open(ctx, j.task.URI)
	case j.opts.Objects == nil:
		return nil, 0, structs.Errorf(structs.KindNotSupported, "This server has no object storage.")
	}
	r, size, err := j.opts.Objects(ctx, *j.task.Object)
	return r, size, markUnknown(err)
}

// check is inspect.CheckUpload. It first finds the format if the task leaves that open.
func (j *job) check(r io.ReaderAt, size int64, i *images.Image) (int64, error) {
	if j.task.Object != nil && j.task.Object.Detect {
		info, err := inspect.Inspect(r, size)
		if err != nil {
			return 0, err
		}
		j.format = info.Formats[0]
	}
	if j.task.Source != nil { // another region has accepted it already
		return inspect.Check(r, size, cmp.Or(j.format, i.DiskFormat), i.ContainerFormat)
	}
	return inspect.CheckUpload(r, size, j.fileName(), cmp.Or(j.format, i.DiskFormat), i.ContainerFormat)
}

// fileName returns the name of the file whose bytes the task has staged, or "".
func (j *job) fileName() string {
	if j.task.Object != nil {
		return j.task.Object.Key
	}
	u, err := url.Parse(j.task.URI)
	if err != nil || u.Fragment != "" { // a fragment asks to unpack the file, which checks its name
		return ""
	}
	return u.Path
}

// download stages the data from the task's URL and records its size and hashes in the image.
func (j *job) download(ctx context.Context, i *images.Image) (*images.Image, error) {
	r, size, err := j.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }()
	if size > j.opts.MaxSize {
		return nil, structs.Errorf(structs.KindTooLarge, "The image is too large: the most is %d bytes.",
			j.opts.MaxSize)
	}
	sums, err := j.receive(ctx, io.LimitReader(r, j.opts.MaxSize+1))
	if err != nil {
		return nil, err
	}
	if from := j.task.Source; from != nil && from.SHA512 != sums.SHA512 {
		return nil, structs.Errorf(structs.KindInvalid, "The data from region %s does not have the image's SHA-512.",
			from.Region)
	}
	if _, err := j.core.Blobs().Spread(ctx, sums.SHA512); err != nil {
		return nil, err
	}
	return j.write(ctx, images.ImageTaskProcessing, "", func(i *images.Image) error {
		i.Size, i.SHA512, i.MD5 = sums.Size, sums.SHA512, sums.MD5
		return nil
	})
}

// receive writes data to this server's blob store. It reads one byte more than MaxSize to find data
// that is too large.
func (j *job) receive(ctx context.Context, r io.Reader) (nomadlike.BlobSums, error) {
	w, err := j.core.Blobs().Create(ctx)
	if err != nil {
		return nomadlike.BlobSums{}, err
	}
	defer w.Abort()
	n, err := io.CopyBuffer(struct{ io.Writer }{w}, &reader{r: r, ctx: ctx}, make([]byte, copyBuffer))
	switch {
	case err != nil:
		return nomadlike.BlobSums{}, err
	case n > j.opts.MaxSize:
		return nomadlike.BlobSums{}, structs.Errorf(structs.KindTooLarge,
			"The image is too large: the most is %d bytes.", j.opts.MaxSize)
	case n == 0:
		return nomadlike.BlobSums{}, structs.Errorf(structs.KindInvalid, "There was no data to import.")
	}
	return w.Commit()
}

const copyBuffer = 256 << 10

// reader reads from r until ctx ends.
type reader struct {
	ctx context.Context
	r   io.Reader
}

func (r *reader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}

// inspect checks the format of the staged data like that of an upload, and returns the size of the
// virtual disk in bytes.
func (j *job) inspect(ctx context.Context, i *images.Image) (int64, error) {
	r, size, err := j.core.Blobs().Open(ctx, i.SHA512)
	if err != nil {
		return 0, structs.Errorf(structs.KindUnavailable, "The staged data cannot be read: %w", err)
	}
	defer func() { _ = r.Close() }()
	if at, ok := r.(io.ReaderAt); ok {
		return j.check(at, size, i)
	}
	// The data comes from another server as a stream. The check needs random access, so it is
	// copied.
	w, err := j.core.Blobs().Create(ctx)
	if err != nil {
		return 0, err
	}
	defer w.Abort()
	if _, err := io.CopyBuffer(struct{ io.Writer }{w}, &reader{r: r, ctx: ctx},
		make([]byte, copyBuffer)); err != nil {
		return 0, err
	}
	f, err := os.Open(w.Path())
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	virtual, err := j.check(f, size, i)
	if err != nil {
		return 0, err
	}
	sums, err := w.Commit()
	if err == nil && sums.SHA512 != i.SHA512 {
		err = structs.Errorf(structs.KindUnavailable, "The staged data was damaged during the transfer from another "+
			"server.")
	}
	return virtual, err
}

// copy copies an active image from one of its stores to others.
func (j *job) copy(ctx context.Context, i *images.Image) error {
	sums := nomadlike.BlobSums{Size: i.Size, SHA512: i.SHA512, MD5: i.MD5}
	if !i.InStore(images.StoreServers) {
		r, _, err := j.opts.Stores.Open(ctx, j.core, i)
		if err != nil {
			return err
		}
		defer func() { _ = r.Close() }()
		got, err := j.receive(ctx, r)
		if err != nil {
			return err
		}
		if got != sums {
			return structs.Errorf(structs.KindUnavailable, "the store returned data that does not match the hashes of "+
				"the image")
		}
	}
	return j.distribute(ctx, i, 0)
}

// distribute writes the data to the stores of the task, one after the other. The image becomes
// active with the first success, or with the last one if the task requires all stores.
func (j *job) distribute(ctx context.Context, i *images.Image, virtual int64) error {
	sums := nomadlike.BlobSums{Size: i.Size, SHA512: i.SHA512, MD5: i.MD5}
	var done []string
	var servers []structs.ServerID // servers that have the data, if one of the stores is their own
	for n, id := range j.task.Stores {
		on, err := j.put(ctx, id, sums)
		switch {
		case err != nil && ctx.Err() != nil:
			return err
		case err != nil:
			j.failed = append(j.failed, id)
			if j.task.AllMust {
				return err
			}
			j.log.Warn("image not written to store, continuing without it", "store", id, "error", err)
		default:
			done = append(done, id)
			if len(on) > 0 {
				servers = on
			}
		}
		last := n == len(j.task.Stores)-1
		has := len(done) > 0 && (last || !j.task.AllMust)
		if last && len(done) == 0 {
			return structs.Errorf(structs.KindUnavailable, "None of the uploads finished!")
		}
		status := images.ImageTaskProcessing
		if last {
			status = images.ImageTaskSuccess
		}
		_, err = j.write(ctx, status, "", func(i *images.Image) error {
			i.SetImporting(j.task.Stores[n+1:], j.failed)
			if has {
				i.DiskFormat = cmp.Or(j.format, i.DiskFormat)
				setStored(i, done, servers, virtual)
			}
			if last {
				i.TaskID = ""
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (j *job) put(ctx context.Context, id string, sums nomadlike.BlobSums) ([]structs.ServerID, error) {
	st := j.opts.Stores.Get(id)
	if st == nil {
		return nil, structs.Errorf(structs.KindUnavailable, "store %q is not configured on this server", id)
	}
	return st.Put(ctx, j.core, sums)
}

// setStored records in the image that the stores have its data, and activates it if it had none.
func setStored(i *images.Image, stores []string, servers []structs.ServerID, virtual int64) {
	all := slices.Clone(i.StoreIDs())
	for _, id := range stores {
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	if !i.HasData() {
		i.Status, i.VirtualSize, i.Servers = images.ImageActive, virtual, nil
	}
	i.Stores = all
	if len(servers) > 0 {
		i.Servers = servers
	}
}

// fail records the failure in the task and releases the image. An image without data becomes queued
// again.
func (j *job) fail(ctx context.Context, why error) error {
	edit := func(i *images.Image) error {
		if i.TaskID != j.task.ID {
			return errGone
		}
		i.EndImport(j.failed)
		return nil
	}
	_, err := j.write(ctx, images.ImageTaskFailure, why.Error(), edit)
	if errors.Is(err, errGone) {
		_, err = images.ImageTaskWrite.Propose(ctx, j.core, &images.ImageTaskWriteRequest{
			ID: j.task.ID, Attempt: j.task.Attempt, Status: images.ImageTaskFailure, Message: why.Error(), Now: now()})
	}
	return err
}

// maxTries is the maximum number of attempts at a write that conflicts with concurrent changes of
// the image.
const maxTries = 20

// write changes the task and its image in one log entry, and returns the changed image. It returns
// errGone if the image was deleted.
func (j *job) write(ctx context.Context, status images.ImageTaskStatus, message string,
	edit func(*images.Image) error) (*images.Image, error) {
	for try := 0; ; try++ {
		rd, err := j.core.Read(ctx)
		if err != nil {
			return nil, unknownResult{err}
		}
		old := images.GetImage(rd, j.task.ImageID)
		if old == nil {
			return nil, errGone
		}
		i := old.Copy()
		if err := edit(i); err != nil {
			return nil, err
		}
		i.UpdatedAt = now()
		_, err = images.ImageTaskWrite.Propose(ctx, j.core, &images.ImageTaskWriteRequest{
			ID: j.task.ID, Attempt: j.task.Attempt, Status: status, Message: message, Image: i,
			IfIndex: old.ModifyIndex,
			Limits:  j.opts.Limits(rd, i.ProjectID), Now: now()})
		if err == nil {
			return i, nil
		}
		if structs.IsKind(err, structs.KindNotFound) {
			return nil, errGone
		}
		if !structs.IsKind(err, structs.KindConflict) || try >= maxTries {
			return nil, markUnknown(err)
		}
	}
}
