package importer

import (
	"context"
	"io"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Regions reads the data of images in other regions. region.Link implements it.
type Regions interface {
	// OpenBlob returns data from an offset on. It may end early. KindNotFound says that no retry can succeed.
	OpenBlob(ctx context.Context, region, sha512 string, offset int64) (io.ReadCloser, error)
}

const (
	// resumePause is the time between two calls of a region that sends no data.
	resumePause = time.Second
	// resumeLimit is the time without data after which the import fails.
	resumeLimit = 15 * time.Minute
)

// regionReader reads the data of another region's image, and continues where a connection has broken.
type regionReader struct {
	job    *job
	ctx    context.Context
	source *images.RegionSource
	r      io.ReadCloser // nil after a break
	offset int64
}

// openRegion returns the data of the task's source. It takes that of an image of this region if there is one.
func (j *job) openRegion(ctx context.Context) (io.ReadCloser, int64, error) {
	r := &regionReader{job: j, ctx: ctx, source: j.task.Source}
	if own, err := j.opts.Stores.OpenByHash(ctx, j.core, r.source.SHA512, 0); err == nil {
		j.log.Info("image data found in this region")
		r.r = own
	}
	return r, r.source.Size, nil
}

func (r *regionReader) Read(p []byte) (int, error) {
	if p = p[:min(int64(len(p)), r.source.Size-r.offset)]; r.offset == r.source.Size {
		return 0, io.EOF
	}
	for began := time.Now(); ; {
		n, err := r.readOnce(p)
		switch {
		case n > 0 || err == nil:
			return n, nil
		case structs.IsKind(err, structs.KindNotFound):
			return 0, err
		case time.Since(began) > resumeLimit:
			return 0, structs.Errorf(structs.KindUnavailable, "Region %s has sent no data for %s: %v", r.source.Region,
				resumeLimit, err)
		}
		select {
		case <-time.After(resumePause):
		case <-r.ctx.Done():
			return 0, r.ctx.Err()
		}
	}
}

func (r *regionReader) readOnce(p []byte) (int, error) {
	if r.r == nil {
		if r.job.opts.Regions == nil {
			return 0, structs.Errorf(structs.KindNotFound, "This server reaches no other region.")
		}
		data, err := r.job.opts.Regions.OpenBlob(r.ctx, r.source.Region, r.source.SHA512, r.offset)
		if err != nil {
			return 0, err
		}
		if r.r = data; r.offset > 0 {
			r.job.log.Info("image transfer resumed", "region", r.source.Region, "offset", r.offset)
		}
	}
	n, err := r.r.Read(p)
	if r.offset += int64(n); err != nil {
		_ = r.Close()
		return n, structs.Errorf(structs.KindUnavailable, "the transfer broke off after %d bytes", r.offset)
	}
	return n, nil
}

func (r *regionReader) Close() (err error) {
	if r.r != nil {
		err, r.r = r.r.Close(), nil
	}
	return err
}
