// Package store defines where the data of images is kept: in the servers' own content-addressed
// store, which always exists, and in others such as S3.
//
// All image data arrives in the servers' store first, where it is hashed and inspected. Put then
// copies it to its final store, and the servers delete their copy if the image does not need it
// there.
package store

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Info describes a store. Users see ID and Description, administrators also the rest.
type Info struct {
	ID          string
	Description string
	Type        string
	Properties  map[string]any
}

// TypeS3 is the Type of a bucket.
const TypeS3 = "s3"

// Store keeps the data of images. It is safe for concurrent use.
type Store interface {
	Info() Info
	// Put copies data from the servers' store to this one. Data that is already there is no error.
	// Only the servers' own store returns servers: those that have a copy. Put returns
	// KindUnavailable if the store cannot be reached.
	Put(ctx context.Context, core nomadlike.Core, sums nomadlike.BlobSums) ([]structs.ServerID, error)
	// Open reads the image's data. Only the servers' own store uses core. The reader verifies the
	// data and fails before EOF if it is corrupt. Open returns KindNotFound if the store has no
	// copy and KindUnavailable if it cannot be reached.
	Open(ctx context.Context, core nomadlike.Core, i *images.Image) (r io.ReadCloser, size int64, err error)
}

// Sweeper is a store that does not delete unused data by itself. Sweep deletes data that no image
// has used for longer than age; 0 selects the store's default.
type Sweeper interface {
	Sweep(ctx context.Context, core nomadlike.Core, age time.Duration) (removed int, err error)
}

// Set is the list of configured stores.
type Set struct {
	list []Store
	def  string
}

// NewSet returns the servers' own store and the others. def is the id of the default store; ""
// selects the servers' own.
func NewSet(def string, others ...Store) (*Set, error) {
	if def == "" {
		def = images.StoreServers
	}
	s := &Set{def: def}
	for _, st := range append([]Store{Servers{}}, others...) {
		if s.Get(st.Info().ID) != nil {
			return nil, structs.Errorf(structs.KindInvalid, "duplicate image store %q", st.Info().ID)
		}
		s.list = append(s.list, st)
	}
	if s.Get(def) == nil {
		return nil, structs.Errorf(structs.KindInvalid, "unknown image store %q", def)
	}
	return s, nil
}

// Default returns the id of the store for images that do not name one.
func (s *Set) Default() string { return s.def }

// All returns the stores in the order of their configuration, the servers' own first.
func (s *Set) All() []Store { return s.list }

// IDs returns the ids of the stores in the same order as All.
func (s *Set) IDs() []string {
	ids := make([]string, len(s.list))
	for n, st := range s.list {
		ids[n] = st.Info().ID
	}
	return ids
}

// Get returns the store with the given id, or nil.
func (s *Set) Get(id string) Store {
	if n := slices.IndexFunc(s.list, func(st Store) bool { return st.Info().ID == id }); n >= 0 {
		return s.list[n]
	}
	return nil
}

// PutBackup copies the data of a volume's backup from the servers' store to the default store if that
// is a bucket, and returns its id. Otherwise it does nothing and returns no id.
func (s *Set) PutBackup(ctx context.Context, core nomadlike.Core, sums nomadlike.BlobSums) ([]string, error) {
	st := s.Get(s.def)
	if st.Info().Type != TypeS3 {
		return nil, nil
	}
	if _, err := st.Put(ctx, core, sums); err != nil {
		return nil, err
	}
	return []string{s.def}, nil
}

// Open reads the image's data from the first store that can deliver it. Stores in preferred are
// tried first.
func (s *Set) Open(ctx context.Context, core nomadlike.Core, i *images.Image,
	preferred ...string) (io.ReadCloser, int64, error) {
	ids := slices.DeleteFunc(slices.Clone(preferred), func(id string) bool { return !i.InStore(id) })
	return s.openFrom(ctx, core, i, append(ids, i.StoreIDs()...))
}

// OpenElsewhere reads the image's data from any store except the servers' own. The servers' store
// calls it when it has no copy.
func (s *Set) OpenElsewhere(ctx context.Context, i *images.Image) (io.ReadCloser, int64, error) {
	return s.openFrom(ctx, nil, i, slices.DeleteFunc(slices.Clone(i.StoreIDs()), func(id string) bool {
		return id == images.StoreServers
	}))
}

func (s *Set) openFrom(ctx context.Context, core nomadlike.Core, i *images.Image,
	ids []string) (io.ReadCloser, int64, error) {
	var err error = structs.Errorf(structs.KindNotFound, "no store has the data of image %s", i.ID)
	for _, id := range ids {
		st := s.Get(id)
		if st == nil {
			err = structs.Errorf(structs.KindUnavailable,
				"image %s is in the store %q, which is not configured on this server", i.ID, id)
			continue
		}
		r, size, oerr := st.Open(ctx, core, i)
		if oerr == nil {
			return r, size, nil
		}
		err = oerr
	}
	return nil, 0, err
}

// Servers is the servers' own store.
type Servers struct{}

// Info describes the store.
func (Servers) Info() Info {
	return Info{ID: images.StoreServers, Description: "The servers' own disks", Type: "file",
		Properties: map[string]any{}}
}

// Put copies the data to a majority of the servers.
func (Servers) Put(ctx context.Context, core nomadlike.Core, sums nomadlike.BlobSums) ([]structs.ServerID, error) {
	return core.Blobs().Spread(ctx, sums.SHA512)
}

// Open reads the data from this server or, if it has no copy, from another one.
func (Servers) Open(ctx context.Context, core nomadlike.Core, i *images.Image) (io.ReadCloser, int64, error) {
	return core.Blobs().Open(ctx, i.SHA512)
}
