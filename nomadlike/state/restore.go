package state

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"iter"
	"reflect"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// Restore replaces the whole state with a snapshot and fires all watches. After an error the state
// is unchanged. It uses all processors.
func (s *Store) Restore(rd io.Reader) error { return s.restore(rd, SnapshotVersion, nil) }

func (s *Store) restore(rd io.Reader, newest uint32, this Program) error {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(rd, magic); err != nil || string(magic) != snapshotMagic {
		return errors.New("state: not a Kilonova snapshot")
	}
	r := &snapshotReader{r: rd, sum: crc64.Checksum(magic, crcTable)}
	var h snapshotHeader
	if err := r.decode(&h); err != nil {
		return fmt.Errorf("state: snapshot header: %w", err)
	}
	if h.Version == 0 || h.Version > newest {
		return fmt.Errorf("state: unsupported snapshot version %d (this program reads up to %d): use a newer "+
			"version of Kilonova", h.Version, newest)
	}
	r.dump = h.Version == dumpVersion
	r.foreign = r.dump && h.Program != this()
	m := &view{store: s, tables: make([]*content, len(tables)), writer: serials.Add(1)}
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

	dump    bool
	foreign bool // another program has written the dump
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
	var err error
	if r.dump && h.Trees > 0 {
		err = t.load(into, r, h)
	} else {
		err = t.restore(into, r, h.Count)
	}
	if err != nil {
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

// part has what the trees of a table need of some entities.
type part struct {
	decoded []btree.Item[any]
	packed  []btree.Item[string]
	entries [][]string // of each index
}

// restore reads n entities from a snapshot, and builds the trees.
func (t *table) restore(into *view, r *snapshotReader, n int) error {
	parts, err := t.decodeParts(r, n, t.packs && n > into.store.keepDecoded)
	if err != nil {
		return err
	}
	return t.build(into, parts)
}

// newWork returns a group that uses all processors.
func newWork() *errgroup.Group {
	work := new(errgroup.Group)
	work.SetLimit(runtime.GOMAXPROCS(0))
	return work
}

func (t *table) decodeParts(r *snapshotReader, n int, pack bool) (parts []*part, _ error) {
	work := newWork()
	for n > 0 {
		values, err := r.next(n)
		if err != nil {
			return nil, cmp.Or(work.Wait(), err)
		}
		p := new(part)
		parts, n = append(parts, p), n-len(values)
		work.Go(func() error { return t.decodePart(p, slices.Values(values), pack) })
	}
	return parts, work.Wait()
}

// build sets the content of the table.
func (t *table) build(into *view, parts []*part) error {
	work := newWork()
	c := t.newContent(into)
	for i := range t.indexes {
		work.Go(func() error {
			c.indexes[i] = btree.BuildSet(gather(parts, func(p *part) []string { return p.entries[i] }))
			return nil
		})
	}
	var sorted [2]bool
	c.rows.decoded, sorted[0] = btree.Build(gather(parts, func(p *part) []btree.Item[any] { return p.decoded }))
	c.rows.packed, sorted[1] = btree.Build(gather(parts, func(p *part) []btree.Item[string] { return p.packed }))
	if err := work.Wait(); err != nil || !sorted[0] || !sorted[1] {
		return cmp.Or(err, errors.New("damaged snapshot: the entities are not in the order of their ids"))
	}
	return nil
}

func gather[E any](parts []*part, of func(*part) []E) []E {
	lists := make([][]E, len(parts))
	for i, p := range parts {
		lists[i] = of(p)
	}
	return slices.Concat(lists...)
}

func (t *table) decodePart(p *part, values iter.Seq[[]byte], pack bool) error {
	var keys Keys
	v := t.newEntity()
	p.entries = make([][]string, len(t.indexes))
	for value := range values {
		if err := msgpack.Decode(value, v); err != nil {
			return err
		}
		id := t.stored(t.id(v))
		for i := range t.indexes {
			p.entries[i] = t.indexes[i].appendEntries(p.entries[i], id, v, &keys)
		}
		if !pack {
			p.decoded, v = append(p.decoded, btree.Item[any]{Key: id, Value: v}), t.newEntity()
			continue
		}
		packed, err := msgpack.Pack(v)
		if err != nil {
			return err
		}
		p.packed = append(p.packed, btree.Item[string]{Key: id, Value: packed})
		reflect.ValueOf(v).Elem().SetZero()
	}
	return nil
}
