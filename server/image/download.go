package image

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Download returns an image and its data, which the caller has to close; it is nil if the image has
// no data. stores are the ids of stores to read from if they have the data, in order of preference.
func (s *Service) Download(ctx context.Context, caller policy.Caller, id structs.ImageID,
	stores []string) (*images.Image, io.ReadSeekCloser, error) {
	a, missing := access{caller}, noImage(id)
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	i := images.GetImage(rd, id)
	if !a.visible(rd, i) {
		return nil, nil, missing
	}
	if i.Status == images.ImageDeactivated && !a.IsAdmin() { // whatever the policy says
		if !a.mayShow(i) {
			return nil, nil, missing
		}
		return nil, nil, forbidden("The requested image has been deactivated. Image data download is forbidden.")
	}
	if err := a.authorize(rd, RuleDownload, i, missing); err != nil {
		return nil, nil, err
	}
	if err := s.checkPreferred(a, i, stores); err != nil {
		return nil, nil, err
	}
	if !i.HasData() {
		return i, nil, nil
	}
	if i.Encrypted { // the file would look like a backup, and be none
		return nil, nil, forbidden("Image %s is encrypted with a key that never leaves this cloud, so it cannot be "+
			"downloaded or copied to another region.", i.ID)
	}
	b := &blobReader{size: i.Size, open: func() (io.ReadCloser, int64, error) {
		if i.SHA512 == "" { // the image of an instance that boots from a volume
			return io.NopCloser(strings.NewReader("")), 0, nil
		}
		return s.opts.Stores.Open(ctx, s.core, i, stores...)
	}}
	if err := b.reopen(); err != nil {
		_ = b.Close()
		if structs.IsKind(err, structs.KindNotFound) {
			err = structs.Errorf(structs.KindUnavailable, "No server that can be reached has the data of image %s now.",
				i.ID)
		}
		return nil, nil, err
	}
	return i, b, nil
}

// Data returns the data of an active image, for the servers' own use.
func (s *Service) Data(ctx context.Context, i *images.Image) (io.ReadCloser, error) {
	data, _, err := s.opts.Stores.Open(ctx, s.core, i)
	return data, err
}

// checkPreferred checks that the caller may choose the stores, if any, and that they exist.
func (s *Service) checkPreferred(a access, i *images.Image, stores []string) error {
	if len(stores) == 0 {
		return nil
	}
	if err := a.allow(ruleFromStore, i); err != nil {
		return err
	}
	for _, id := range stores {
		if s.opts.Stores.Get(id) == nil {
			return invalid("Store '%s' is not configured.", id)
		}
	}
	return nil
}

// blobReader makes a blob seekable that may come from another server as a stream. To seek forward
// in a stream it skips data, and to seek back it opens the stream again.
type blobReader struct {
	open func() (r io.ReadCloser, size int64, err error)
	size int64
	r    io.ReadCloser
	at   int64 // position of r
	want int64 // position of the next Read
}

// Close implements io.Closer.
func (b *blobReader) Close() error {
	if b.r == nil {
		return nil
	}
	r := b.r
	b.r = nil
	return r.Close()
}

func (b *blobReader) reopen() error {
	_ = b.Close()
	r, size, err := b.open()
	if err != nil {
		return err
	}
	b.r, b.at = r, 0
	if size >= 0 && size != b.size {
		return structs.Errorf(structs.KindUnavailable, "the stored data has %d bytes and should have %d", size, b.size)
	}
	return nil
}

// Seek implements io.Seeker. The next Read moves r.
func (b *blobReader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += b.want
	case io.SeekEnd:
		offset += b.size
	}
	if offset < 0 {
		return 0, errors.New("image data: seek before the start")
	}
	b.want = offset
	return offset, nil
}

func (b *blobReader) Read(p []byte) (int, error) {
	if b.want >= b.size {
		return 0, io.EOF
	}
	if err := b.move(); err != nil {
		return 0, err
	}
	n, err := b.r.Read(p)
	b.at += int64(n)
	b.want = b.at
	return n, err
}

// move brings r to the position of the next Read.
func (b *blobReader) move() error {
	if b.at == b.want {
		return nil
	}
	if s, ok := b.r.(io.Seeker); ok {
		at, err := s.Seek(b.want, io.SeekStart)
		b.at = at
		return err
	}
	if b.want < b.at {
		if err := b.reopen(); err != nil {
			return err
		}
	}
	n, err := io.CopyN(io.Discard, b.r, b.want-b.at)
	b.at += n
	return err
}
