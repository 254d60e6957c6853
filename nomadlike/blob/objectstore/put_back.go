package objectstore

import (
	"context"
	"io"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// PutBack stores a blob from a backup on this server, for a state that is about to be restored. Until then the
// present state may take it for deleted, so it waits in unknown/, where readers and repairs find it.
func (s *Store) PutBack(ctx context.Context, p objects.Piece, data io.Reader) error {
	if !p.Blob.Valid() {
		return errRequest
	}
	unlock, err := s.lockBlob(ctx, p.Blob)
	if err != nil {
		return err
	}
	defer unlock()
	err = s.stage(p, s.unknownPath(p.Blob), func(w io.Writer) error {
		_, err := io.CopyN(w, data, p.Size)
		return err
	})
	if err != nil {
		return err
	}
	return diskError(atomicfile.Sync(filepath.Dir(s.unknownPath(p.Blob))))
}
