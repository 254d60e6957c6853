package s3

import (
	"context"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// downloads are the running reads from the buckets of one project. Each keeps the files of its object, which count
// in no quota once the object is deleted.
type downloads struct {
	running map[*download]bool
	bytes   int64 // sum of the sizes of their objects
}

type download struct {
	*objectstore.Reader
	service *Service
	object  Object
	cancel  context.CancelFunc
}

// startDownload opens a range of an object. Only a new download can keep further files, so it enforces their limit.
func (s *Service) startDownload(ctx context.Context, o Object, part Range) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	reader, err := s.store.Open(ctx, o.Pieces, part.Offset, part.Length)
	if err != nil {
		cancel()
		return nil, err
	}
	d := &download{Reader: reader, service: s, object: o, cancel: cancel}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.downloads[o.Bucket.ProjectID]
	if all == nil {
		all = &downloads{running: map[*download]bool{}}
		s.downloads[o.Bucket.ProjectID] = all
	}
	all.running[d] = true
	all.bytes += o.Size
	if s.Limits.Bytes >= 0 && all.bytes > s.Limits.Bytes {
		all.limitDeleted(s.core.Stale(), s.Limits.Bytes)
	}
	return d, nil
}

// limitDeleted cancels downloads of deleted objects until the rest keep at most limit bytes.
func (all *downloads) limitDeleted(r state.Reader, limit int64) {
	kept := map[objects.BlobID]bool{} // the first deleted piece stands for its object
	for d := range all.running {
		o := d.object
		i := slices.IndexFunc(o.Pieces, func(p objects.Piece) bool {
			return p.Size > 0 && objects.GetBlob(r, p.Blob) == nil
		})
		switch {
		case i < 0 || kept[o.Pieces[i].Blob]:
		case o.Size > limit:
			d.cancel()
			all.remove(d) // or a later call could give it the room of one that goes on
		default:
			kept[o.Pieces[i].Blob] = true
			limit -= o.Size
		}
	}
}

func (all *downloads) remove(d *download) {
	delete(all.running, d)
	all.bytes -= d.object.Size
}

// Close implements io.Closer.
func (d *download) Close() error {
	defer d.cancel()
	d.service.forgetDownload(d)
	return d.Reader.Close()
}

func (s *Service) forgetDownload(d *download) {
	s.mu.Lock()
	defer s.mu.Unlock()
	project := d.object.Bucket.ProjectID
	all := s.downloads[project]
	if all == nil || !all.running[d] { // it was closed or cancelled before
		return
	}
	all.remove(d)
	if len(all.running) == 0 {
		delete(s.downloads, project)
	}
}
