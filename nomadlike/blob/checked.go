package blob

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Checked reads a blob and checks it against its hash. If the blob is read from start to end and is
// damaged, Read fails instead of returning the last bytes, and the blob is removed from the store,
// so that the server copies it from another one. It must be used by one goroutine at a time.
//
// A SHA-512 takes longer to compute than a network transfer, while a CRC-32C costs almost nothing
// and finds the errors that disks make. So the CRC is stored in a file beside the blob. The SHA-512
// is computed only if that file is missing or does not match.
type Checked struct {
	store *Store
	sha   string
	f     *os.File
	size  int64
	at    int64 // offset of the next Read
	have  int64 // length of the prefix that crc and sum cover
	crc   hash.Hash32
	want  uint32    // expected CRC; unused if sum is set
	sum   hash.Hash // SHA-512, if there is no expected CRC
}

// OpenChecked returns a blob for callers that do not check its hash themselves.
func (s *Store) OpenChecked(sha string) (*Checked, int64, error) {
	c, size, err := s.openSure(sha)
	if err != nil {
		return nil, 0, err
	}
	if crc, ok := s.readCRC(sha); ok {
		c.want, c.sum = crc, nil
	}
	return c, size, nil
}

// openSure is OpenChecked without the stored CRC: it always computes the SHA-512.
func (s *Store) openSure(sha string) (*Checked, int64, error) {
	f, size, err := s.Open(sha)
	if err != nil {
		return nil, 0, err
	}
	return &Checked{store: s, sha: sha, f: f, size: size, crc: crc32.New(castagnoli), sum: sha512.New()}, size, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Read implements io.Reader. It returns KindUnavailable if the blob is damaged.
func (c *Checked) Read(p []byte) (int, error) {
	n, err := c.f.Read(p)
	if c.at == c.have {
		_, _ = c.crc.Write(p[:n]) // hashes never fail
		if c.sum != nil {
			_, _ = c.sum.Write(p[:n])
		}
		c.have += int64(n)
	}
	c.at += int64(n)
	whole := c.at == c.have && (c.have == c.size && n > 0 || errors.Is(err, io.EOF))
	if whole {
		if damaged := c.check(); damaged != nil {
			return 0, damaged
		}
	}
	return n, err
}

// check compares the checksums of the whole blob with the expected ones.
func (c *Checked) check() error {
	switch {
	case c.sum == nil && c.crc.Sum32() == c.want:
		return nil
	case c.sum == nil: // either the blob or the file with its CRC is damaged
		return c.store.Verify(context.Background(), c.sha, 0)
	case hex.EncodeToString(c.sum.Sum(nil)) != c.sha:
		return c.store.damaged(c.sha, c.size)
	}
	c.store.writeCRC(c.sha, c.crc.Sum32())
	return nil
}

// ReadAt implements io.ReaderAt. It does not check the data.
func (c *Checked) ReadAt(p []byte, off int64) (int, error) { return c.f.ReadAt(p, off) }

// Seek implements io.Seeker. After a seek past unread bytes, the rest of the blob is not checked.
func (c *Checked) Seek(offset int64, whence int) (int64, error) {
	at, err := c.f.Seek(offset, whence)
	if err == nil {
		c.at = at
	}
	return at, err
}

// Close implements io.Closer.
func (c *Checked) Close() error { return c.f.Close() }

// damaged removes a blob and returns the error for its reader.
func (s *Store) damaged(sha string, size int64) error {
	s.log.Error("removed image data that was damaged on disk", "sha512", sha, "bytes", size)
	if err := s.Delete(sha); err != nil {
		return err
	}
	return structs.Errorf(structs.KindUnavailable, "image data %s was damaged on this server's disk and has been "+
		"removed",
		sha)
}

// Verify compares a blob with its SHA-512. It reads at most rate bytes per second, or at full speed
// if rate is 0. A damaged blob is removed and reported as KindUnavailable, a missing one as
// KindNotFound.
func (s *Store) Verify(ctx context.Context, sha string, rate int64) error {
	c, _, err := s.openSure(sha)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, &paced{contextReader{ctx, c}, ctx, rate, time.Now(), 0},
		make([]byte, 256<<10))
	if errors.Is(err, ctx.Err()) || structs.IsKind(err, structs.KindUnavailable) || err == nil {
		return err
	}
	return s.damaged(sha, c.size) // the disk cannot read it
}

// paced limits the rate of a reader, in bytes per second. 0 means no limit.
type paced struct {
	r     io.Reader
	ctx   context.Context
	rate  int64
	began time.Time
	n     int64
}

func (p *paced) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if p.n += int64(n); p.rate <= 0 || err != nil {
		return n, err
	}
	if wait := ahead(p.n, p.rate, time.Since(p.began)); wait > 0 {
		t := time.NewTimer(wait)
		defer t.Stop()
		select {
		case <-t.C:
		case <-p.ctx.Done():
			return n, p.ctx.Err()
		}
	}
	return n, nil
}

// ahead returns how long a reader that has read n bytes in the time passed must wait to keep the
// rate.
func ahead(n, rate int64, passed time.Duration) time.Duration {
	return time.Duration(float64(n)/float64(rate)*float64(time.Second)) - passed
}

// crcSuffix is the suffix of the file with a blob's CRC-32C in 8 hexadecimal digits. The file is
// not synced to the disk: a missing or incomplete one only costs the next reader a SHA-512.
const crcSuffix = ".crc32c"

// readCRC returns the stored CRC of a blob, and false if there is no valid one.
func (s *Store) readCRC(sha string) (uint32, bool) {
	b, err := os.ReadFile(s.path(sha) + crcSuffix)
	if err != nil || len(b) != 8 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b), 16, 32)
	return uint32(n), err == nil
}

// writeCRC stores the CRC of a blob. A failure is only logged, because the next reader then
// computes the SHA-512.
func (s *Store) writeCRC(sha string, crc uint32) {
	if old, ok := s.readCRC(sha); ok && old == crc {
		return
	}
	staged := filepath.Join(s.dir, stagingFolder, nomadlike.NewUUID())
	err := os.WriteFile(staged, fmt.Appendf(nil, "%08x", crc), 0o600)
	if err == nil {
		// plain rename: readers do without a checksum that is lost
		err = os.Rename(staged, s.path(sha)+crcSuffix)
	}
	if err != nil {
		_ = os.Remove(staged)
		s.log.Warn("cannot store the checksum of image data", "sha512", sha, "error", err)
	}
}
