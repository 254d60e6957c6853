package s3

import (
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// filled is a state with one bucket.
type filled struct {
	*state.Store
	t       require.TestingT
	bucket  objects.Bucket
	session string
	blobs   uint64
}

var noLimits = objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}

func newFilled(t require.TestingT, store *state.Store) *filled {
	f := &filled{Store: store, t: t, bucket: objects.Bucket{Name: "b", ID: nomadlike.NewUUID(), ProjectID: "p"},
		session: objects.NewSessionID(store.Snapshot(), 1)}
	f.apply(objects.BucketCreate.Type, &objects.BucketCreateRequest{Bucket: f.bucket, Limits: noLimits})
	f.apply(objects.SessionOpen.Type, &objects.Session{ID: f.session})
	return f
}

func (f *filled) apply(typ fsm.Type, req any) {
	body, err := structs.Encode(req)
	require.NoError(f.t, err)
	tx := f.Begin(f.Index() + 1)
	require.NoError(f.t, fsm.Apply(tx, tx.Index(), fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}}))[0].Err)
	tx.Commit()
}

func (f *filled) put(o objects.Object) {
	f.blobs++
	o.Pieces = []objects.Piece{{Blob: objects.NewBlobID(f.session, f.blobs), Size: o.Size}}
	f.apply(objects.Put.Type, &objects.PutRequest{Bucket: f.bucket.Ref(), Object: o, Fresh: true, Limits: noLimits})
}

func TestPagesHaveEachEntryOnce(t *testing.T) {
	t.Parallel()
	text := func(least, most int) *rapid.Generator[string] {
		return rapid.StringOfN(rapid.SampledFrom([]rune("a/\x01ü\U0010ffff")), least, most, -1)
	}
	rapid.Check(t, func(t *rapid.T) {
		store := state.NewStore()
		store.KeepDecoded(3)
		f, keys := newFilled(t, store), rapid.SliceOf(text(1, 4)).Draw(t, "keys")
		l := Listing{text(0, 2).Draw(t, "prefix"), text(0, 2).Draw(t, "delimiter"), text(0, 3).Draw(t, "after"),
			rapid.IntRange(1, 4).Draw(t, "max")}
		var want, got []string
		for _, key := range keys {
			f.put(objects.Object{Key: key})
			rest, ok := strings.CutPrefix(key, l.Prefix)
			if folder, _, found := strings.Cut(rest, l.Delimiter); found && l.Delimiter != "" {
				key = l.Prefix + folder + l.Delimiter
			}
			if ok && key > l.After {
				want = append(want, key)
			}
		}
		for more := true; more; {
			page := list(&f.bucket, l, l.After+"\x00", func(o *objects.Object) string { return o.Key },
				func(from string) iter.Seq[*objects.Object] {
					return objects.ObjectsFrom(f.Snapshot(), &f.bucket, from)
				})
			entries := page.Prefixes
			for _, o := range page.Items {
				entries = append(entries, o.Key)
			}
			require.True(t, len(entries) == l.Max || len(entries) < l.Max && !page.Truncated)
			got, l.After, more = append(got, slices.Sorted(slices.Values(entries))...), page.Last, page.Truncated
		}
		require.Equal(t, slices.Compact(slices.Sorted(slices.Values(want))), got)
	})
}

// BenchmarkHeapPerObject reports the heap that a server needs for each of 200,000 objects with a key of 64 bytes,
// a type and a checksum.
func BenchmarkHeapPerObject(b *testing.B) {
	const count = 200_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapInuse)
	}
	for b.Loop() {
		before, f := heap(), newFilled(b, state.NewStore())
		for i := range count {
			f.put(objects.Object{Key: fmt.Sprintf("backups/host-%018d/%s", i%100, nomadlike.NewHexID()), Size: 4096,
				ETag: nomadlike.NewHexID(), Modified: 1 << 60,
				Checksum:   objects.Checksum{Algorithm: "CRC64NVME", Value: "AAAAAAAAAAA="},
				Properties: objects.Properties{Headers: []objects.Pair{{Key: "content-type", Value: "image/jpeg"}}}})
		}
		b.ReportMetric((heap()-before)/count, "B/object")
		runtime.KeepAlive(f)
	}
}
