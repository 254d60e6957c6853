package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/store"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// uploads has the uploads that this process receives. Recover leaves them alone.
var uploads sync.Map // uploadKey -> nil

type uploadKey struct {
	core nomadlike.Core
	id   structs.ImageID
}

// Data is the data of an image on its way to the service.
type Data struct {
	// Reader returns the data. It fails with os.ErrDeadlineExceeded if no data arrives for
	// Options.UploadIdle.
	io.Reader
	Size int64 // in bytes; -1 if the client does not announce it
}

// Upload receives the data of a queued image into a store and makes the image active. If it fails,
// the image is queued again. storeID "" is the default store. The error is a *DeletedError if the
// image was deleted meanwhile.
func (s *Service) Upload(ctx context.Context, caller policy.Caller, id structs.ImageID, storeID string,
	data Data) error {
	if storeID == "" {
		storeID = s.opts.Stores.Default()
	}
	st := s.opts.Stores.Get(storeID)
	if st == nil {
		return invalid("Unknown scheme '%s' found in URI", storeID)
	}
	return s.receive(ctx, caller, RuleUpload, id, images.ImageSaving, data,
		func(i *images.Image, w nomadlike.BlobWriter,
			size int64) error {
			return s.keep(ctx, i, w, size, st)
		})
}

// Stage receives the data of a queued image for an import, which then inspects it. Like the data of
// active images it is on most servers when Stage returns, so an import outlives this server.
func (s *Service) Stage(ctx context.Context, caller policy.Caller, id structs.ImageID, data Data) error {
	if !slices.Contains(s.opts.ImportMethods, images.ImportDirect) {
		return notFound("'glance-direct' method is not available at this site.")
	}
	return s.receive(ctx, caller, RuleModify, id, images.ImageUploading, data,
		func(i *images.Image, w nomadlike.BlobWriter,
			_ int64) error {
			return s.keepStaged(ctx, i, w)
		})
}

// keepFunc commits the blob that has an image's data, stores it and writes the image.
type keepFunc func(i *images.Image, w nomadlike.BlobWriter, size int64) error

// receive copies data into a new blob of this server while the image has a status, saving or
// uploading, that says so. Then it calls keep. If anything fails, the image is queued again.
func (s *Service) receive(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.ImageID,
	status images.ImageStatus, data Data, keep keepFunc) error {
	if data.Size > s.opts.MaxSize {
		return s.errTooLarge()
	}
	if _, _, err := s.find(ctx, caller, rule, id, noImage(id)); err != nil {
		return err
	}
	key := uploadKey{s.core, id}
	if _, busy := uploads.LoadOrStore(key, nil); busy {
		return errTransition(status, status)
	}
	defer uploads.Delete(key)
	server := s.core.Cluster().ServerID
	i, err := s.begin(ctx, id, data.Size, server, status)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := s.copyTo(ctx, i, data, keep); err != nil {
		s.log.Warn("image upload failed", "image", i.ID, "project", i.ProjectID, "request_id", caller.RequestID,
			"error", err)
		s.takeBack(ctx, i.ID, server)
		return err
	}
	s.log.Info("image uploaded", "image", i.ID, "project", i.ProjectID, "took", time.Since(began), "request_id",
		caller.RequestID)
	return nil
}

func (s *Service) errTooLarge() error {
	return tooLarge("The incoming image is too large: the most is %d bytes.", s.opts.MaxSize)
}

func errTransition(from, to images.ImageStatus) error {
	return conflict("Image status transition from %s to %s is not allowed", from, to)
}

// errHostWrites refuses a user's data for an encrypted image. Hosts open such an image with the keys at hand, so
// it must be one that a host has written.
func errHostWrites(i *images.Image) error {
	return conflict("Image %s is encrypted, and gets its data only from the host of its instance.", i.ID)
}

// begin gives a queued image the status of one whose data the server receives.
func (s *Service) begin(ctx context.Context, id structs.ImageID, size int64, server structs.ServerID,
	status images.ImageStatus) (*images.Image, error) {
	return update(ctx, s.core, id, noImage(id), func(_ state.Reader, i *images.Image) error {
		if i.Status != images.ImageQueued {
			return errTransition(i.Status, status)
		}
		switch {
		case i.Encrypted:
			return errHostWrites(i)
		case status == images.ImageUploading: // the import checks the formats
		case i.DiskFormat == "" && i.ContainerFormat == "":
			return invalid("Properties disk_format, container_format must be set prior to saving data.")
		case i.DiskFormat == "":
			return invalid("Property disk_format must be set prior to saving data.")
		case i.ContainerFormat == "":
			return invalid("Property container_format must be set prior to saving data.")
		}
		i.Status, i.Servers = status, []structs.ServerID{server}
		return nil
	}, s.store(ctx, size))
}

// receiver returns the server that receives an image's data, or "" if the record does not have it.
func receiver(i *images.Image) structs.ServerID {
	if len(i.Servers) == 0 {
		return ""
	}
	return i.Servers[0]
}

// arriving reports whether a request is sending the image's data.
func arriving(i *images.Image) bool {
	return i.Status == images.ImageSaving || i.Status == images.ImageUploading && !i.Staged()
}

// receivedBy reports whether the server is still receiving the image's data.
func receivedBy(server structs.ServerID, i *images.Image) bool {
	return arriving(i) && receiver(i) == server
}

// copyTo copies the data into a new blob, which is removed unless keep commits it.
func (s *Service) copyTo(ctx context.Context, i *images.Image, data Data, keep keepFunc) error {
	w, err := s.core.Blobs().Create(ctx)
	if err != nil {
		return storeError(err)
	}
	defer w.Abort()
	rd, quota := s.core.Stale(), images.ImageSizeTotal
	if i.Status == images.ImageUploading {
		quota = images.ImageStageTotal
	}
	room := s.room(rd, i.ProjectID, quota)
	size, err := s.copyData(w, data, room)
	switch {
	case err != nil:
		return err
	case size > s.opts.MaxSize:
		return s.errTooLarge()
	case size > room:
		return cmp.Or(images.WithinImageLimits(i.ProjectID, images.GetImageUsage(rd, i.ProjectID),
			s.limits(rd, i.ProjectID), map[string]int64{quota: size >> 20}), s.errTooLarge())
	case data.Size >= 0 && size != data.Size:
		return invalid("The upload has %d bytes, but %d were announced.", size, data.Size)
	}
	return keep(i, w, size)
}

// RoomHeader has the result of Room in the response that creates an image. Glance has no such header.
const RoomHeader = "Kilonova-Image-Size-Limit"

// Room returns the size in bytes of the largest image that a project can upload.
func (s *Service) Room(p structs.ProjectID) int64 {
	return s.room(s.core.Stale(), p, images.ImageSizeTotal)
}

// room returns the number of bytes that both MaxSize and a quota permit. Quotas count whole MiB.
func (s *Service) room(rd state.Reader, p structs.ProjectID, quota string) int64 {
	limit := s.limits(rd, p).Of(quota)
	if limit < 0 {
		return s.opts.MaxSize
	}
	left := min(limit-images.GetImageUsage(rd, p)[quota], s.opts.MaxSize>>20)
	return max(min((left+1)<<20-1, s.opts.MaxSize), 0)
}

// copyBuffer is the size of one read. Each read extends the deadline of an upload, and each write
// is hashed.
const copyBuffer = 256 << 10

// copyData copies the data to w and returns its size. It stops after room+1 bytes.
func (s *Service) copyData(w io.Writer, data Data, room int64) (int64, error) {
	from := &sourceReader{r: data.Reader}
	n, err := io.CopyBuffer(onlyWriter{w}, io.LimitReader(from, room+1), make([]byte, copyBuffer))
	switch {
	case errors.Is(from.err, os.ErrDeadlineExceeded):
		return n, structs.Errorf(structs.KindTimeout, "The upload brought no data for %s after %d bytes.",
			s.opts.UploadIdle, n)
	case from.err != nil:
		return n, invalid("The upload broke off after %d bytes.", n)
	case err != nil:
		return n, storeError(err)
	}
	return n, nil
}

// onlyWriter hides the other methods of a writer, so that io.CopyBuffer uses our buffer.
type onlyWriter struct{ io.Writer }

// sourceReader keeps the error of a reader, to tell it from errors of the writer.
type sourceReader struct {
	r   io.Reader
	err error // nil after io.EOF
}

func (s *sourceReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

// storeError gives a full disk the kind that Glance answers with 413.
func storeError(err error) error {
	if structs.IsKind(err, structs.KindNoCapacity) {
		return structs.Errorf(structs.KindTooLarge, "%w", err)
	}
	return err
}

// keep inspects an upload, puts it into a store and makes the image active.
func (s *Service) keep(ctx context.Context, i *images.Image, w nomadlike.BlobWriter, size int64,
	st store.Store) error {
	virtualSize, err := inspectFile(w.Path(), size, i)
	if err != nil {
		return err
	}
	sums, err := w.Commit()
	if err != nil {
		return storeError(err)
	}
	servers, err := st.Put(ctx, s.core, sums)
	if err != nil {
		return storeError(err)
	}
	return s.activate(ctx, i, sums, virtualSize, servers, st.Info().ID)
}

// inspectFile checks that a file has the image's format and returns the size of its disk.
func inspectFile(path string, size int64, i *images.Image) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, fmt.Errorf("inspect the upload: %w", err)
	}
	defer func() { _ = f.Close() }()
	return inspect.CheckUpload(f, size, "", i.DiskFormat, i.ContainerFormat)
}

// activate writes the result of an upload. started is the image as it was when the upload began.
func (s *Service) activate(ctx context.Context, started *images.Image, sums nomadlike.BlobSums, virtualSize int64,
	servers []structs.ServerID, storeID string) error {
	return s.finish(ctx, started, sums, func(i *images.Image) error {
		if i.DiskFormat != started.DiskFormat || i.ContainerFormat != started.ContainerFormat {
			return conflict("The format of image %s was changed during the upload.", i.ID)
		}
		i.Status, i.Servers, i.Stores, i.VirtualSize = images.ImageActive, servers, []string{storeID}, virtualSize
		return nil
	})
}

// keepStaged copies staged data to most servers and writes what it is.
func (s *Service) keepStaged(ctx context.Context, started *images.Image, w nomadlike.BlobWriter) error {
	sums, err := w.Commit()
	if err != nil {
		return storeError(err)
	}
	servers, err := s.core.Blobs().Spread(ctx, sums.SHA512)
	if err != nil {
		return err
	}
	return s.finish(ctx, started, sums, func(i *images.Image) error {
		i.Servers = servers
		return nil
	})
}

// finish writes the image whose data has arrived. It succeeds if that has been written already,
// because the answer to the write may have been lost.
func (s *Service) finish(ctx context.Context, started *images.Image, sums nomadlike.BlobSums,
	change func(*images.Image) error) error {
	server, deleted := receiver(started), &DeletedError{started.ID}
	_, err := update(ctx, s.core, started.ID, deleted, func(_ state.Reader, i *images.Image) error {
		written := i.HasData()
		if started.Status == images.ImageUploading {
			written = i.Staged()
		}
		switch {
		case written && i.SHA512 == sums.SHA512:
			return errUnchanged
		case !receivedBy(server, i):
			return conflict("Image %s was taken from this upload: it is %s now.", i.ID, i.Status)
		}
		i.Size, i.SHA512, i.MD5 = sums.Size, sums.SHA512, sums.MD5
		return change(i)
	}, s.store(ctx, 0))
	if structs.IsKind(err, structs.KindNotFound) {
		return deleted
	}
	return err
}

// DeletedError is the error for an image that was deleted while its data arrived. Its kind is
// KindNotFound.
type DeletedError struct{ ID structs.ImageID }

func (e *DeletedError) Error() string {
	return fmt.Sprintf("Image %s could not be found after upload. The image may have been deleted during the upload.",
		e.ID)
}

// Unwrap gives the error its kind.
func (e *DeletedError) Unwrap() error { return notFound("%s", e.Error()) }

// takeBackTime limits how long a failed upload tries to queue its image again. After that Recover
// does it.
const takeBackTime = 30 * time.Second

// takeBack queues the image of a failed upload again, even if the request was canceled.
func (s *Service) takeBack(ctx context.Context, id structs.ImageID, server structs.ServerID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), takeBackTime)
	defer cancel()
	if err := requeue(ctx, s.core, id, server); err != nil {
		s.log.Warn("cannot reset the image of a failed upload to queued, retrying later", "image", id, "error", err)
	}
}

// requeue queues an image again whose data the server was receiving. It leaves other images alone.
func requeue(ctx context.Context, core nomadlike.Core, id structs.ImageID, server structs.ServerID) error {
	_, err := update(ctx, core, id, noImage(id), func(_ state.Reader, i *images.Image) error {
		if !receivedBy(server, i) {
			return errUnchanged
		}
		i.Requeue()
		return nil
	}, replace(ctx, core))
	if structs.IsKind(err, structs.KindNotFound) {
		return nil
	}
	return err
}
