package objectstore

import (
	"context"
	"crypto/rand"
	"io"

	"github.com/minio/sio"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

// Data is encrypted before it reaches a file, and decrypted only for a Reader whose piece has the key. So copies
// between servers, repairs and backups handle an encrypted blob like any other.

const keySize = 32

// cipherConfig selects DARE 2.0 with AES-256-GCM, from the package with a number on.
func cipherConfig(key []byte, first int64) sio.Config {
	return sio.Config{MinVersion: sio.Version20, MaxVersion: sio.Version20, CipherSuites: []byte{sio.AES_GCM},
		Key: key, SequenceNumber: uint32(first)}
}

// CreateEncrypted is Create for a blob with a random key of its own. Only the piece that Spread returns has it.
func (s *Store) CreateEncrypted(ctx context.Context, size int64) (*Writer, error) {
	w, err := s.Create(ctx, objects.EncryptedSize(size))
	if err != nil {
		return nil, err
	}
	w.piece.Key = make([]byte, keySize)
	_, _ = rand.Read(w.piece.Key) // crypto/rand never fails
	w.encrypter, err = sio.EncryptWriter(w.fileWriter, cipherConfig(w.piece.Key, 0))
	if err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// decrypter is the source of the plain data of an encrypted piece.
type decrypter struct {
	store *Store
	piece objects.Piece
	blob  *sourceReader
	plain io.Reader
	buf   *[chunkSize]byte
}

// openEncrypted is openBlob for a range of plain data. It reads the whole packages around the range.
func (s *Store) openEncrypted(ctx context.Context, addr string, p objects.Piece, offset, end int64) (source, error) {
	first, last := offset/objects.PackageSize, (end-1)/objects.PackageSize
	blob := &sourceReader{offset: objects.EncryptedSize(first * objects.PackageSize),
		end: objects.EncryptedSize(min(p.Size, (last+1)*objects.PackageSize))}
	plain, err := sio.DecryptReader(blob, cipherConfig(p.Key, first))
	if err != nil {
		return nil, err
	}
	blob.source, err = s.openBlob(ctx, addr, p, blob.offset, blob.end)
	if err != nil {
		return nil, err
	}
	return &decrypter{s, p, blob, plain, chunks.Get().(*[chunkSize]byte)}, nil
}

func (d *decrypter) next(offset, end int64) ([]byte, error) {
	start := offset - offset%objects.PackageSize
	data := d.buf[:min(objects.PackageSize, d.piece.Size-start)]
	_, err := io.ReadFull(d.plain, data)
	if d.blob.err != nil { // sio would report a broken connection as damage
		return nil, d.blob.err
	}
	if err != nil {
		d.store.cfg.Logger.Error("cannot decrypt object data", "blob", d.piece.Blob, "offset", start, "error", err)
		return nil, errDamaged
	}
	return data[offset-start : min(int64(len(data)), end-start)], nil
}

func (d *decrypter) close() {
	d.blob.close()
	chunks.Put(d.buf)
}

// sourceReader is an io.Reader for a range of a source.
type sourceReader struct {
	source
	offset, end int64
	data        []byte // read from the source, and not yet returned
	err         error  // of the source
}

func (r *sourceReader) Read(p []byte) (int, error) {
	if r.offset == r.end {
		return 0, io.EOF
	}
	if len(r.data) == 0 {
		r.data, r.err = r.next(r.offset, r.end)
	}
	n := copy(p, r.data)
	r.data, r.offset = r.data[n:], r.offset+int64(n)
	return n, r.err
}
