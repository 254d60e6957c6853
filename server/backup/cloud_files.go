package backup

import (
	"context"
	"hash/crc32"
	"io"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// shelf is one kind of data that a state names, as files that never change.
type shelf struct {
	prefix string        // of the names of its packs
	packs  []target.Disk // with only their names and files
	// open reads a file. It is KindNotFound if the data is lost.
	open func(context.Context, target.File) (io.ReadCloser, error)
	// putBack stores a file wherever it is missing. It reads data only then.
	putBack func(ctx context.Context, f target.File, data io.Reader) (written bool, err error)
}

func (s shelf) copy(ctx context.Context, f target.File, to io.Writer) error {
	r, err := s.open(ctx, f)
	if err != nil {
		return err
	}
	defer r.Close()
	n, err := io.Copy(to, r) // to its end, where the data of an image is checked
	if err == nil && n != f.Size {
		return conflict("%s%s has %d bytes (want %d)", s.prefix, f.Name, n, f.Size)
	}
	return err
}

// fileCost is what a file counts beside its size, so that a pack of tiny ones has a few thousand.
const fileCost = 1 << 10

// add appends a file. Packs have about the size of a chunk, and end at files that their names select. So a new or
// deleted file changes only its own pack, and the others need not be sent again.
func (s *shelf) add(f target.File) {
	endsPack := func(f target.File) bool {
		return int64(crc32.ChecksumIEEE([]byte(f.Name)))%target.ChunkSize < f.Size+fileCost
	}
	if n := len(s.packs); n > 0 && f.Size < target.ChunkSize {
		last := &s.packs[n-1]
		if !endsPack(last.Files[len(last.Files)-1]) {
			last.Files = append(last.Files, f)
			return
		}
	}
	s.packs = append(s.packs, target.Disk{Name: s.prefix + f.Name, Files: []target.File{f}})
}

// shelves returns the data that a state names. It need not be the present state.
func (s *Service) shelves(rd state.Reader) []shelf {
	return []shelf{s.imageShelf(rd), s.objectShelf(rd)}
}

func (s *Service) objectShelf(rd state.Reader) shelf {
	pieceOf := func(f target.File) objects.Piece { return objects.Piece{Blob: objects.BlobID(f.Name), Size: f.Size} }
	all := shelf{prefix: target.ObjectPacks}
	all.open = func(ctx context.Context, f target.File) (io.ReadCloser, error) {
		return s.Cloud.Objects.Open(ctx, []objects.Piece{pieceOf(f)}, 0, f.Size)
	}
	all.putBack = func(ctx context.Context, f target.File, data io.Reader) (bool, error) {
		if all.copy(ctx, f, io.Discard) == nil {
			return false, nil
		}
		return true, s.Cloud.Objects.PutBack(ctx, pieceOf(f), data)
	}
	for b := range objects.Blobs(rd) {
		all.add(target.File{Name: string(b.ID), Size: b.Size})
	}
	return all
}

func isSilent(p nomadlike.PeerStatus) bool { return p.Answer == nil }

// imageShelf has the images in the stores that the servers write. That includes Cinder's backups of volumes, and
// the disks of shelved instances.
func (s *Service) imageShelf(rd state.Reader) shelf {
	// Each value stands for all images with the same data, and has the stores of all.
	byData := map[string]*images.Image{}
	for img := range images.Images(rd) {
		for _, id := range img.StoreIDs() {
			if !img.HasData() || img.External || img.Size == 0 {
				continue
			}
			if byData[img.SHA512] == nil {
				byData[img.SHA512] = &images.Image{ID: img.ID, Status: img.Status, SHA512: img.SHA512, Size: img.Size}
			}
			if data := byData[img.SHA512]; !slices.Contains(data.Stores, id) {
				data.Stores = append(data.Stores, id)
			}
		}
	}
	all := shelf{prefix: target.ImagePacks}
	all.open = func(ctx context.Context, f target.File) (io.ReadCloser, error) {
		if len(s.storesOf(byData[f.Name])) == 0 {
			return nil, structs.Errorf(structs.KindNotFound, "this server has none of the image's stores")
		}
		r, _, err := s.Cloud.Images.Open(ctx, s.core, byData[f.Name])
		if structs.IsKind(err, structs.KindNotFound) && slices.ContainsFunc(s.core.Survey(ctx), isSilent) {
			return nil, structs.Errorf(structs.KindUnavailable, "no server that answers has the data of image %s",
				byData[f.Name].ID)
		}
		return r, err
	}
	all.putBack = func(ctx context.Context, f target.File, data io.Reader) (bool, error) {
		if byData[f.Name] == nil {
			return false, conflict("the backup has an image %s that its state does not name", f.Name)
		}
		return s.putImageBack(ctx, byData[f.Name], data)
	}
	for _, sha := range slices.Sorted(maps.Keys(byData)) {
		all.add(target.File{Name: sha, Size: byData[sha].Size})
	}
	return all
}

// storesOf returns the stores of an image that this server has.
func (s *Service) storesOf(img *images.Image) []store.Store {
	return slices.DeleteFunc(slices.Clone(s.Cloud.Images.All()), func(st store.Store) bool {
		return !img.InStore(st.Info().ID)
	})
}

func (s *Service) putImageBack(ctx context.Context, img *images.Image, data io.Reader) (written bool, _ error) {
	stores := s.storesOf(img)
	if len(stores) == 0 {
		return false, conflict("image %s belongs in the store %q: add that to this server's configuration", img.ID,
			img.Stores[0])
	}
	var lacking []store.Store
	for _, st := range stores {
		r, _, err := st.Open(ctx, s.core, img)
		switch {
		case err == nil:
			_ = r.Close() // it was not read
		case structs.IsKind(err, structs.KindNotFound):
			lacking = append(lacking, st)
		default:
			return false, err
		}
	}
	if len(lacking) == 0 {
		return false, nil
	}
	sums, err := s.storeBlob(ctx, data)
	if err != nil {
		return false, err
	}
	for _, st := range lacking {
		if _, err := st.Put(ctx, s.core, sums); err != nil {
			return false, err
		}
	}
	return true, nil
}

// storeBlob writes the data of an image to this server's store.
func (s *Service) storeBlob(ctx context.Context, data io.Reader) (nomadlike.BlobSums, error) {
	w, err := s.core.Blobs().Create(ctx)
	if err != nil {
		return nomadlike.BlobSums{}, err
	}
	defer w.Abort()
	if _, err := io.Copy(w, data); err != nil {
		return nomadlike.BlobSums{}, err
	}
	return w.Commit()
}
