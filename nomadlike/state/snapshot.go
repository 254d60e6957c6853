package state

import (
	"bufio"
	"errors"
	"fmt"
	"hash"
	"hash/crc64"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// snapshotMagic is at the start of every snapshot. The version of the rest is in snapshotHeader.
const snapshotMagic = "KILONOVA"

// SnapshotVersion is the snapshot format that this program writes, and the newest that it reads.
const SnapshotVersion = 1

type snapshotHeader struct {
	Version uint32 `codec:"v"`
	Index   uint64 `codec:"i"`
	Tables  int    `codec:"t"`
}

type tableHeader struct {
	Name  string `codec:"n"`
	Count int    `codec:"c"`
}

var crcTable = crc64.MakeTable(crc64.ECMA)

// Persist implements Reader. Equal states at the same index produce equal bytes, because tables and
// entities are sorted and the encoding is canonical.
func (m *view) Persist(w io.Writer) error {
	sum := crc64.New(crcTable)
	buf := bufio.NewWriterSize(io.MultiWriter(w, sum), 256<<10)
	if _, err := buf.WriteString(snapshotMagic); err != nil {
		return err
	}
	enc := structs.NewEncoder(buf)
	tables := written(m)
	if err := enc.Encode(snapshotHeader{SnapshotVersion, m.index, len(tables)}); err != nil {
		return err
	}
	for _, t := range tables {
		if err := t.persist(m, enc); err != nil {
			return err
		}
	}
	if err := buf.Flush(); err != nil {
		return err
	}
	return structs.NewEncoder(w).Encode(sum.Sum64())
}

// founding has the tables of the first version. They are always written. Newer tables are written
// only if they have entries, so that older versions can read the snapshots of clusters that do not
// use them.
var founding = []string{"claims", "cluster", "counters", "domains", "evaluations", "flavors", "grants", "host_usages",
	"hosts", "images", "instances", "keypairs",
	"operations", "projects", "quota_usages", "quotas", "revocations", "roles", "token_keys", "users"}

// written returns the tables that a snapshot of r includes.
func written(r Reader) []anyTable {
	var out []anyTable
	for _, t := range tables {
		if slices.Contains(founding, t.tableName()) || !t.empty(r) {
			out = append(out, t)
		}
	}
	return out
}

// Restore replaces the whole state with a snapshot and fires all watches. After an error the state
// is unchanged.
func (s *Store) Restore(rd io.Reader) error {
	src := &summed{r: bufio.NewReaderSize(rd, 256<<10), sum: crc64.New(crcTable), last: -1}
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(src, magic); err != nil || string(magic) != snapshotMagic {
		return errors.New("state: not a Kilonova snapshot")
	}
	dec := structs.NewDecoder(src)
	var h snapshotHeader
	if err := dec.Decode(&h); err != nil {
		return fmt.Errorf("state: snapshot header: %w", err)
	}
	if h.Version == 0 || h.Version > SnapshotVersion {
		return fmt.Errorf("state: unsupported snapshot version %d (this program reads up to %d): use a newer "+
			"version of Kilonova", h.Version,
			SnapshotVersion)
	}
	db := newDB()
	tx := db.Txn(true)
	defer tx.Abort()
	byName := map[string]anyTable{}
	for _, t := range tables {
		byName[t.tableName()] = t
	}
	for range h.Tables {
		var th tableHeader
		if err := dec.Decode(&th); err != nil {
			return fmt.Errorf("state: snapshot table header: %w", err)
		}
		t, ok := byName[th.Name]
		if !ok {
			return fmt.Errorf("state: unknown table %q in the snapshot: use a newer version of Kilonova", th.Name)
		}
		if err := t.restore(tx, dec, th.Count); err != nil {
			return err
		}
	}
	want := src.Sum64()
	var got uint64
	if err := dec.Decode(&got); err != nil || got != want {
		return errors.New("state: damaged snapshot: the checksum does not match")
	}
	tx.Commit()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replace(db, h.Index)
	return nil
}

// summed computes the checksum of the bytes that the decoder has consumed. It must not buffer for
// the decoder, because the checksum itself follows the data. The last byte is added late, because
// the decoder may unread it.
type summed struct {
	r    *bufio.Reader
	sum  hash.Hash64
	last int // last byte read, if it is not in sum yet; otherwise -1
}

// settle adds the last byte to the checksum.
func (s *summed) settle() {
	if s.last >= 0 {
		s.sum.Write([]byte{byte(s.last)})
		s.last = -1
	}
}

func (s *summed) Sum64() uint64 { s.settle(); return s.sum.Sum64() }

func (s *summed) Read(p []byte) (int, error) {
	s.settle()
	n, err := s.r.Read(p)
	s.sum.Write(p[:n])
	return n, err
}

func (s *summed) ReadByte() (byte, error) {
	s.settle()
	b, err := s.r.ReadByte()
	if err == nil {
		s.last = int(b)
	}
	return b, err
}

func (s *summed) UnreadByte() error {
	s.last = -1
	return s.r.UnreadByte()
}
