package distribution

import (
	"context"
	"io"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// rpcWrite serves Blob.Write: it stores an image that a host created, copies it to where it belongs
// and makes the image active. If the upload fails, nothing is kept and the host starts again.
func (b *Store) rpcWrite(ctx context.Context, stream rpc.Stream) error {
	var req blobstream.BlobWriteRequest
	if err := stream.Recv(&req); err != nil {
		return err
	}
	r, err := b.cluster.Read(ctx)
	if err != nil {
		return err
	}
	if h := instances.GetHost(r, req.HostID); h == nil || h.Epoch != req.Epoch {
		return structs.Errorf(structs.KindConflict, "host %s has a newer session", req.HostID)
	}
	img := images.GetImage(r, req.ImageID)
	switch {
	case img == nil || img.Status == images.ImageDeleted:
		return structs.Errorf(structs.KindNotFound, "image %s was deleted meanwhile", req.ImageID)
	case img.Status == images.ImageActive: // the host did not receive the answer to an earlier upload
		return stream.Send(&structs.Ack{})
	}
	w, err := b.Create(ctx)
	if err != nil {
		return err
	}
	defer w.Abort()
	for left := req.Size; left > 0; {
		var c blobstream.BlobChunk
		if err := stream.Recv(&c); err != nil {
			return err
		}
		if left -= int64(len(c.Data)); left < 0 {
			return structs.Errorf(structs.KindInvalid, "the upload is larger than the announced %d bytes", req.Size)
		}
		if _, err := w.Write(c.Data); err != nil {
			return structs.Errorf(structs.KindUnavailable, "cannot store the image: %w", err)
		}
	}
	sums, err := w.Commit()
	if err != nil {
		return err
	}
	finish := &images.ImageFinishRequest{ID: req.ImageID, DiskFormat: req.DiskFormat, Size: sums.Size,
		VirtualSize: req.VirtualSize, SHA512: sums.SHA512, MD5: sums.MD5}
	if b.BackupSink != nil && volumes.IsBackupData(r, img) {
		if finish.Stores, err = b.BackupSink(ctx, sums); err != nil {
			return err
		}
	}
	if len(finish.Stores) == 0 {
		if finish.Servers, err = b.storeCopies(ctx, img, req.DiskFormat, sums); err != nil {
			return err
		}
	}
	finish.Now = structs.TimeOf(time.Now())
	if _, err := images.ImageFinish.Propose(ctx, b.cluster, finish); err != nil {
		return err
	}
	return stream.Send(&structs.Ack{})
}

// storeCopies copies the bytes of an image to where they belong: to other servers, which it returns, or to
// the external Image service. In the second case the repair loop removes this server's copy.
func (b *Store) storeCopies(ctx context.Context, img *images.Image, format string,
	sums nomadlike.BlobSums) ([]structs.ServerID, error) {
	if !img.External {
		return b.Spread(ctx, sums.SHA512)
	}
	if b.Sink == nil {
		return nil, structs.Errorf(structs.KindNotSupported,
			"image %s belongs to an external Image service, which this server is not configured for", img.ID)
	}
	f, _, err := b.local.Open(sums.SHA512)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return nil, b.Sink(ctx, img, format, sums, f)
}

// WriteBlob uploads the bytes of an image to the server at addr. The image is active when it
// returns nil. It does not use r after it returns.
func WriteBlob(ctx context.Context, pool *rpc.Pool, addr string, req blobstream.BlobWriteRequest, r io.Reader) error {
	st, err := pool.OpenStream(ctx, addr, "Blob.Write")
	if err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() {
		err := sendBlob(st, &req, r)
		if err != nil {
			st.Close() // otherwise Recv below would wait forever
		}
		sent <- err
	}()
	var ack structs.Ack
	answer := st.Recv(&ack) // may arrive before everything is sent, if the server refuses or already has the image
	st.Close()
	if err := <-sent; err != nil && answer != nil && structs.IsKind(answer, structs.KindUnavailable) {
		return err
	}
	return answer
}

func sendBlob(st rpc.Stream, req *blobstream.BlobWriteRequest, r io.Reader) error {
	if err := st.Send(req); err != nil {
		return structs.Errorf(structs.KindUnavailable, "image upload interrupted: %w", err)
	}
	for left := req.Size; left > 0; {
		buf := make([]byte, min(left, blobChunk)) // Send may keep the slice, so it cannot be reused
		if _, err := io.ReadFull(r, buf); err != nil {
			return structs.Errorf(structs.KindInternal, "cannot read the image's file: %w", err)
		}
		left -= int64(len(buf))
		if err := st.Send(&blobstream.BlobChunk{Data: buf}); err != nil {
			return structs.Errorf(structs.KindUnavailable, "image upload interrupted: %w", err)
		}
	}
	return nil
}
