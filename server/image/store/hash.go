package store

import (
	"context"
	"io"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// OpenByHash reads the data with a SHA-512 from an offset on. It returns KindNotFound only if no image has that data.
func (s *Set) OpenByHash(ctx context.Context, core nomadlike.Core, sha512 string, offset int64) (io.ReadCloser, error) {
	rd, err := core.Read(ctx)
	if err != nil {
		return nil, err
	}
	failure := structs.Errorf(structs.KindNotFound, "no image has this data")
	for i := range images.ImagesByBytes(rd, sha512) {
		if !i.HasData() || i.External {
			continue
		}
		r, _, err := s.Open(ctx, core, i)
		if err == nil {
			if err = skip(r, offset); err == nil {
				return r, nil
			}
			_ = r.Close()
		}
		failure = structs.Errorf(structs.KindUnavailable, "read image %s: %v", i.ID, err)
	}
	return nil, failure
}

func skip(r io.Reader, n int64) (err error) {
	if seeker, ok := r.(io.Seeker); ok && n > 0 {
		_, err = seeker.Seek(n, io.SeekStart)
	} else {
		_, err = io.CopyN(io.Discard, r, n)
	}
	return err
}
