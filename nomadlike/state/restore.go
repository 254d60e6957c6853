package state

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/msgpack"
	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
)

// Restore replaces the whole state with a snapshot and fires all watches. After an error the state
// is unchanged. It uses all processors.
func (s *Store) Restore(rd io.Reader) error {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(rd, magic); err != nil || string(magic) != snapshotMagic {
		return errors.New("state: not a Kilonova snapshot")
	}
	r := &snapshotReader{r: rd, sum: crc64.Checksum(magic, crcTable)}
	var h snapshotHeader
	if err := r.decode(&h); err != nil {
		return fmt.Errorf("state: snapshot header: %w", err)
	}
	if h.Version == 0 || h.Version > SnapshotVersion {
		return fmt.Errorf("state: unsupported snapshot version %d (this program reads up to %d): use a newer "+
			"version of Kilonova", h.Version, SnapshotVersion)
	}
	m := &view{tables: make([]anyContent, len(tables)), writer: serials.Add(1)}
	for range h.Tables {
		if err := r.table(m); err != nil {
			return err
		}
	}
	want := r.sum
	var got uint64
	if err := r.decode(&got); err != nil || got != want {
		return errors.New("state: damaged snapshot: the checksum does not match")
	}
	s.publish(m, h.Index, nil)
	return nil
}

// snapshotReader cuts a snapshot into its values, and computes the checksum of those that it has
// returned.
type snapshotReader struct {
	r    io.Reader
	rest []byte // read and not returned
	sum  uint64
}

func (r *snapshotReader) table(into *view) error {
	var h tableHeader
	if err := r.decode(&h); err != nil {
		return fmt.Errorf("state: snapshot table header: %w", err)
	}
	t := tables[h.Name]
	if t == nil {
		return fmt.Errorf("state: unknown table %q in the snapshot: use a newer version of Kilonova", h.Name)
	}
	if err := t.restore(into, r, h.Count); err != nil {
		return fmt.Errorf("state: table %s: %w", h.Name, err)
	}
	return nil
}

func (r *snapshotReader) decode(v any) error {
	values, err := r.next(1)
	if err != nil {
		return err
	}
	return msgpack.Decode(values[0], v)
}

// next returns at least one encoded value, and at most n. The caller may keep them.
func (r *snapshotReader) next(n int) (values [][]byte, err error) {
	start := r.rest
	for len(values) < n {
		size, err := msgpack.Len(r.rest)
		if errors.Is(err, io.ErrUnexpectedEOF) && len(values) > 0 {
			break
		} else if errors.Is(err, io.ErrUnexpectedEOF) {
			err = r.fill()
			start = r.rest
		} else if err == nil {
			values, r.rest = append(values, r.rest[:size]), r.rest[size:]
		}
		if err != nil {
			return nil, err
		}
	}
	r.sum = crc64.Update(r.sum, crcTable, start[:len(start)-len(r.rest)])
	return values, nil
}

// fill reads more of the snapshot into a new buffer.
func (r *snapshotReader) fill() error {
	buffer := make([]byte, max(chunkBytes, 2*len(r.rest)))
	had := copy(buffer, r.rest)
	n, err := io.ReadFull(r.r, buffer[had:])
	if r.rest = buffer[:had+n]; n == 0 && err == io.EOF {
		return io.ErrUnexpectedEOF
	} else if n > 0 && err == io.ErrUnexpectedEOF { // the last part
		return nil
	}
	return err
}

// restore reads n entities from a snapshot, and builds the indexes.
func (t *Table[T]) restore(into *view, r *snapshotReader, n int) error {
	rows, err := t.decodeRows(r, n)
	if err != nil {
		return err
	}
	for i := 1; i < len(rows); i++ {
		if rows[i-1].Key >= rows[i].Key {
			return errors.New("damaged snapshot: the entities are not in the order of their ids")
		}
	}
	c := t.newContent(into)
	var wg sync.WaitGroup
	for i := range t.indexes {
		wg.Go(func() { c.indexes[i] = t.indexes[i].build(rows) })
	}
	c.rows = btree.Build(rows)
	wg.Wait()
	return nil
}

func (t *Table[T]) decodeRows(r *snapshotReader, n int) ([]btree.Item[*T], error) {
	var parts [][]btree.Item[*T]
	var decoders errgroup.Group
	decoders.SetLimit(runtime.GOMAXPROCS(0))
	for n > 0 {
		values, err := r.next(n)
		if err != nil {
			return nil, cmp.Or(decoders.Wait(), err)
		}
		part := make([]btree.Item[*T], len(values))
		parts, n = append(parts, part), n-len(values)
		decoders.Go(func() error {
			for i, value := range values {
				v := new(T)
				if err := msgpack.Decode(value, v); err != nil {
					return err
				}
				part[i] = btree.Item[*T]{Key: join(t.id(v)), Value: v}
			}
			return nil
		})
	}
	if err := decoders.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(parts...), nil
}
