package target

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t testing.TB, o Options) *Target {
	t.Helper()
	if o.Passphrase == nil {
		o.Passphrase = []byte("correct horse")
	}
	target, err := New(o)
	require.NoError(t, err)
	target.cost = lowCost
	t.Cleanup(target.Close)
	return target
}

func claimed(t testing.TB, o Options) *Target {
	t.Helper()
	target := open(t, o)
	require.NoError(t, target.Claim(t.Context(), Writer{Cluster: "c1"}))
	return target
}

// backUp commits a backup with one disk of one chunk for each text.
func backUp(t testing.TB, f *Folder, id string, texts ...string) *Manifest {
	t.Helper()
	m := &Manifest{ID: id, Instance: Instance{ID: f.id}}
	for i, text := range texts {
		sum, err := f.Put(t.Context(), []byte(text))
		require.NoError(t, err)
		m.Disks = append(m.Disks, Disk{Name: fmt.Sprint("disk", i), Size: int64(len(text)),
			Chunks: []Chunk{{Sum: sum}}})
	}
	_, err := f.Commit(t.Context(), m)
	require.NoError(t, err)
	return m
}

func sumOf(text string) Sum { return sha256.Sum256([]byte(text)) }

func has(t *testing.T, f *Folder, sum Sum) bool {
	t.Helper()
	found, err := f.Has(t.Context(), sum)
	require.NoError(t, err)
	return found
}

func chunkPath(t *testing.T, f *Folder, text string) string {
	k, err := f.keys(t.Context(), f.target.masterKey)
	require.NoError(t, err)
	return k.chunkPath(sumOf(text))
}

func readFile(t *testing.T, target *Target, name string) []byte {
	t.Helper()
	data, err := target.store.read(t.Context(), name, nil, 1<<30)
	require.NoError(t, err)
	return data
}

func writeFile(t *testing.T, target *Target, name string, data []byte) {
	t.Helper()
	require.NoError(t, target.store.write(t.Context(), name, data))
}

func requireKind(t *testing.T, kind structs.Kind, err error, text string) {
	t.Helper()
	require.ErrorContains(t, err, text)
	require.Equal(t, kind, structs.KindOf(err), "%v", err)
}

func runStoreTests(t *testing.T, place func(*testing.T) Options) {
	for name, test := range map[string]func(*testing.T, Options){"round-trip": testRoundTrip, "unused": testUnused,
		"first-use": testConcurrentFirstUse, "writers": testWriters, "key": testKeyFile, "read-only": testReadOnly,
		"chunks": testDamagedChunks, "manifests": testDamagedManifests, "prune": testPrune, "newer": testNewerFiles,
		"lengths": testTruncatedChunks, "key-repair": testKeyRepair, "successor": testSuccessor} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, place(t))
		})
	}
}

func TestDirectory(t *testing.T) {
	t.Parallel()
	runStoreTests(t, func(t *testing.T) Options { return Options{Dir: t.TempDir()} })
}

func testRoundTrip(t *testing.T, o Options) {
	ctx, f := t.Context(), claimed(t, o).Folder("i1")
	full := random(ChunkSize)
	require.False(t, has(t, f, sha256.Sum256(full)))
	first, err := f.Put(ctx, full)
	require.NoError(t, err)
	m := &Manifest{ID: "b1", Instance: Instance{ID: "i1", Name: "web"},
		Disks: []Disk{{Name: "root", Size: 3*ChunkSize + 4,
			Chunks: []Chunk{{Sum: first}, {Index: 2, Sum: first}, {Index: 3, Sum: sumOf("tail")}}}}}
	_, err = f.Commit(ctx, m)
	require.ErrorIs(t, err, ErrDamaged)
	_, err = f.Put(ctx, []byte("tail"))
	require.NoError(t, err)
	for range 2 {
		stored, err := f.Commit(ctx, m)
		require.NoError(t, err)
		require.InDelta(t, ChunkSize, stored, 4096)
	}
	disks, data := m.Size()
	require.Equal(t, []int64{3*ChunkSize + 4, 2*ChunkSize + 4}, []int64{disks, data})

	other := open(t, o)
	instances, err := other.Instances(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"i1"}, instances)
	read, err := other.Folder("i1").Manifest(ctx, "b1")
	require.NoError(t, err)
	require.Equal(t, m, read)
	got, err := other.Folder("i1").Get(ctx, first)
	require.NoError(t, err)
	require.True(t, bytes.Equal(full, got))
	require.False(t, has(t, other.Folder("i2"), first))
	_, err = f.Manifest(ctx, "b2")
	requireKind(t, structs.KindNotFound, err, "has no backup b2")
	require.NotErrorIs(t, err, ErrDamaged)

	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	_, err = f.Get(cancelled, first)
	require.ErrorIs(t, err, context.Canceled)
}

func testUnused(t *testing.T, o Options) {
	ctx, target := t.Context(), open(t, o)
	f := target.Folder("i1")
	instances, err := target.Instances(ctx)
	require.NoError(t, err)
	require.Empty(t, instances)
	require.False(t, has(t, f, Sum{}))
	_, err = f.Manifest(ctx, "b1")
	requireKind(t, structs.KindNotFound, err, "")
	_, err = f.Prune(ctx, []string{"b1"})
	require.NoError(t, err)
	_, err = f.Put(ctx, []byte("one"))
	requireKind(t, structs.KindUnavailable, err, "has no file key.json")
	claimed(t, o)
	backUp(t, f, "b1", "one")
}

func testConcurrentFirstUse(t *testing.T, o Options) {
	var group errgroup.Group
	var targets []*Target
	for range 8 {
		target := open(t, o)
		targets = append(targets, target)
		group.Go(func() error { return target.Claim(t.Context(), Writer{Cluster: "c1"}) })
	}
	require.NoError(t, group.Wait())
	backUp(t, targets[0].Folder("i1"), "b1", "one")
	for _, target := range targets {
		require.True(t, has(t, target.Folder("i1"), sumOf("one")))
	}
}

func testWriters(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	restored := Writer{Cluster: "c1", RestoredAt: time.Now()}
	require.NoError(t, target.Claim(ctx, Writer{Cluster: "c1"}))
	requireKind(t, structs.KindConflict, target.Claim(ctx, Writer{Cluster: "c2", RestoredAt: restored.RestoredAt}),
		`is written by the cluster "c1", so this cloud only reads it`)
	require.NoError(t, open(t, o).Claim(ctx, restored))
	require.NoError(t, open(t, o).Claim(ctx, restored))
	requireKind(t, structs.KindConflict, target.Claim(ctx, Writer{Cluster: "c1"}), "that was restored at")
	writeFile(t, target, writerName, []byte("{"))
	requireKind(t, structs.KindConflict, target.Claim(ctx, restored), "damaged file writer.json")
	require.NoError(t, target.store.remove(ctx, writerName))
	require.NoError(t, target.Claim(ctx, Writer{Cluster: "c2"}))
}

func testKeyFile(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	w := Writer{Cluster: "c1"}
	backUp(t, target.Folder("i1"), "b1", "one")
	wrong := o
	wrong.Passphrase = []byte("wrong")
	requireKind(t, structs.KindInvalid, open(t, wrong).Claim(ctx, w), "does not open with this passphrase")
	_, err := open(t, wrong).Folder("i1").Verify(ctx, []string{"b1"})
	requireKind(t, structs.KindInvalid, err, "passphrase")

	good, other := readFile(t, target, keyName), open(t, o)
	require.NoError(t, target.store.remove(ctx, keyCopyName))
	writeFile(t, target, keyName, bytes.Replace(good, []byte(`"passes": 1`), []byte(`"passes": 2`), 1))
	requireKind(t, structs.KindUnavailable, other.Claim(ctx, w), "damaged file key.json")
	writeFile(t, target, keyName, []byte(`{"version": 2, "kdf": {}}`))
	requireKind(t, structs.KindNotSupported, other.Claim(ctx, w), "use a newer release")
	require.NoError(t, target.store.remove(ctx, keyName))
	requireKind(t, structs.KindUnavailable, open(t, o).Claim(ctx, w), "has data, but no file key.json")
	require.NoError(t, target.store.create(ctx, keyName, good))
	require.True(t, has(t, other.Folder("i1"), sumOf("one")), "a target tries again after a failure")
}

func testReadOnly(t *testing.T, o Options) {
	ctx, writable := t.Context(), claimed(t, o)
	m := backUp(t, writable.Folder("i1"), "b1", "one")
	o.ReadOnly = true
	target := open(t, o)
	f := target.Folder("i1")
	_, putErr := f.Put(ctx, []byte("two"))
	_, commitErr := f.Commit(ctx, m)
	_, pruneErr := f.Prune(ctx, []string{"b1"})
	for _, err := range []error{putErr, commitErr, pruneErr, target.Claim(ctx, Writer{Cluster: "c1"})} {
		requireKind(t, structs.KindConflict, err, "is read-only")
	}
	writeFile(t, writable, chunkPath(t, f, "one"), []byte("garbage"))
	damaged, err := f.Verify(ctx, []string{"b1"})
	require.NoError(t, err)
	require.Len(t, damaged, 1)
	require.Equal(t, "garbage", string(readFile(t, writable, chunkPath(t, f, "one"))))
	damaged, err = writable.Folder("i1").Foreign().Verify(ctx, []string{"b1"})
	require.NoError(t, err)
	require.Len(t, damaged, 1)
	require.Equal(t, "garbage", string(readFile(t, writable, chunkPath(t, f, "one"))))
}

// corruptions returns damaged copies of a sealed file.
func corruptions(good []byte) (all [][]byte) {
	for _, at := range []int{0, len(magic), len(magic) + 1, headerSize - 1, headerSize + 2, len(good) - 1} {
		flipped := bytes.Clone(good)
		flipped[at] ^= 2
		all = append(all, flipped)
	}
	return append(all, nil, good[:headerSize], good[:headerSize+3], good[:len(good)-1], append(bytes.Clone(good), 0))
}

func testDamagedChunks(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	f, neighbour := target.Folder("i1"), target.Folder("i2")
	backUp(t, f, "b1", "one", "two")
	backUp(t, f, "b2", "two")
	backUp(t, f, "b3", "one")
	backUp(t, neighbour, "b4", "one")
	name := chunkPath(t, f, "one")
	for _, bad := range append(corruptions(readFile(t, target, name)), readFile(t, target, chunkPath(t, f, "two")),
		readFile(t, target, chunkPath(t, neighbour, "one"))) {
		writeFile(t, target, name, bad)
		_, err := f.Get(ctx, sumOf("one"))
		require.ErrorIs(t, err, ErrDamaged)
		for _, want := range []string{"is corrupt", "is missing"} {
			damaged, err := f.Verify(ctx, []string{"b1", "b2", "b3"})
			require.NoError(t, err)
			require.Len(t, damaged, 2)
			require.Contains(t, damaged["b1"], want)
			require.Contains(t, damaged["b3"], want)
			require.False(t, has(t, f, sumOf("one")))
		}
	}
	backUp(t, f, "b5", "one")
	damaged, err := f.Verify(ctx, []string{"b1", "b2", "b3"})
	require.NoError(t, err)
	require.Empty(t, damaged, "the next backup repairs the earlier ones")
}

func testDamagedManifests(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	f, neighbour := target.Folder("i1"), target.Folder("i2")
	backUp(t, f, "b1", "one")
	backUp(t, f, "b2", "two")
	backUp(t, neighbour, "b1", "one")
	for _, bad := range append(corruptions(readFile(t, target, f.manifestPath("b1"))),
		readFile(t, target, f.manifestPath("b2")), readFile(t, target, neighbour.manifestPath("b1"))) {
		writeFile(t, target, f.manifestPath("b1"), bad)
		_, err := f.Manifest(ctx, "b1")
		require.ErrorIs(t, err, ErrDamaged)
	}
	damaged, err := f.Verify(ctx, []string{"b1", "b2", "b3"})
	require.NoError(t, err)
	require.Len(t, damaged, 2)
	require.Contains(t, damaged["b1"], "is corrupt")
	require.Contains(t, damaged["b3"], "is missing")

	_, err = f.Prune(ctx, []string{"b2"})
	require.ErrorContains(t, err, "no chunk was removed, because the backup b1 cannot be read")
	require.True(t, has(t, f, sumOf("one")) && has(t, f, sumOf("two")))
	stored, err := f.Prune(ctx, []string{"b1"})
	require.NoError(t, err)
	require.Zero(t, stored)
}

func testNewerFiles(t *testing.T, o Options) {
	target := claimed(t, o)
	f := target.Folder("i1")
	backUp(t, f, "b1", "one")
	for _, name := range []string{chunkPath(t, f, "one"), f.manifestPath("b1")} {
		data := readFile(t, target, name)
		copy(data[len(magic):], []byte{version + 1, ^byte(version + 1)})
		writeFile(t, target, name, data)
		_, err := f.Verify(t.Context(), []string{"b1"})
		requireKind(t, structs.KindNotSupported, err, name+" has the format 2")
	}
	_, err := f.Prune(t.Context(), nil)
	requireKind(t, structs.KindNotSupported, err, "no chunk was removed")
	require.NotEmpty(t, readFile(t, target, chunkPath(t, f, "one")))
}

func testTruncatedChunks(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	f, text := target.Folder("i1"), string(random(2*fullPackageSize+100))
	m := backUp(t, f, "b1", text)
	name := chunkPath(t, f, text)
	good := readFile(t, target, name)
	require.EqualValues(t, len(good), m.Disks[0].Chunks[0].Stored)
	for _, size := range []int{0, headerSize, headerSize + fullPackageSize, len(good) / 2, len(good) - 1} {
		_, err := f.Put(ctx, []byte(text))
		require.NoError(t, err)
		writeFile(t, target, name, good[:size])
		// The second server has not seen the chunk whole.
		for _, f := range []*Folder{f, open(t, o).Folder("i1")} {
			require.False(t, has(t, f, sumOf(text)), size)
			next := &Manifest{ID: "b2", Instance: m.Instance,
				Disks: []Disk{{Name: "root", Size: int64(len(text)), Chunks: []Chunk{{Sum: sumOf(text)}}}}}
			_, err = f.Commit(ctx, next)
			require.ErrorIs(t, err, ErrDamaged, size)
			old, err := f.Manifest(ctx, "b1")
			require.NoError(t, err)
			reason, err := f.Checker().Check(ctx, old)
			require.NoError(t, err)
			require.Contains(t, reason, "its length is invalid", size)
		}
	}
	writeFile(t, target, name, good)
	require.True(t, has(t, open(t, o).Folder("i1"), sumOf(text)))
}

func testKeyRepair(t *testing.T, o Options) {
	ctx, running := t.Context(), claimed(t, o)
	backUp(t, running.Folder("i1"), "b1", "one")
	good := readFile(t, running, keyName)
	for _, broken := range [][]string{{keyName}, {keyCopyName}, keyNames} {
		for _, name := range broken {
			writeFile(t, running, name, nil)
		}
		repairer := open(t, o)
		if len(broken) == len(keyNames) { // only a server that has read the key can write it
			repairer = running
		}
		_, err := repairer.Folder("i1").Manifest(ctx, "b1")
		require.NoError(t, err, broken)
		require.Error(t, repairer.Claim(ctx, Writer{Cluster: "c2"}))
		require.Empty(t, readFile(t, running, broken[0]), "another cloud writes nothing")
		require.NoError(t, repairer.Claim(ctx, Writer{Cluster: "c1"}))
		for _, name := range keyNames {
			require.Equal(t, good, readFile(t, running, name), broken)
		}
	}
}

func testSuccessor(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	f := target.Folder("i1")
	backUp(t, f, "b1", "shared", "old")
	backUp(t, f, "b2", "shared", "new")
	backUp(t, f, "b3", "shared", "new")
	writeFile(t, target, chunkPath(t, f, "new"), []byte("rot"))
	reason, err := f.VerifySuccessor(ctx, "b3", []string{"b2", "gone"})
	require.NoError(t, err)
	require.Empty(t, reason, "b2 has the same damage")
	reason, err = f.VerifySuccessor(ctx, "b3", []string{"b2", "b1"})
	require.NoError(t, err)
	require.Contains(t, reason, "is corrupt")
}

func testPrune(t *testing.T, o Options) {
	ctx, target := t.Context(), claimed(t, o)
	f := target.Folder("i1")
	backUp(t, f, "b1", "one", "both")
	m := backUp(t, f, "b2", "two", "both", "both")
	backUp(t, target.Folder("i10"), "b3", "one")
	_, err := f.Put(ctx, []byte("of a failed run"))
	require.NoError(t, err)
	for range 2 {
		stored, err := f.Prune(ctx, []string{"b1"})
		require.NoError(t, err)
		require.False(t, has(t, f, sumOf("one")) || has(t, f, sumOf("of a failed run")))
		want, err := f.Commit(ctx, m)
		require.NoError(t, err)
		require.Equal(t, want, stored)
	}
	ids, err := f.Backups(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"b2"}, ids)
	if o.Dir != "" {
		writeFile(t, target, f.manifestPath(".b3.123456"), nil)
	}
	_, err = f.Prune(ctx, ids)
	require.NoError(t, err)
	instances, err := target.Instances(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"i10"}, instances)
	require.True(t, has(t, target.Folder("i10"), sumOf("one")))
}

func TestMissingDirectory(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "backups")
	target := open(t, Options{Dir: dir})
	f := target.Folder("i1")
	requireAllFail := func(text string) {
		t.Helper()
		_, instancesErr := target.Instances(ctx)
		_, backupsErr := f.Backups(ctx)
		_, getErr := f.Get(ctx, sumOf("one"))
		_, putErr := f.Put(ctx, []byte("one"))
		_, verifyErr := f.Verify(ctx, []string{"b1"})
		_, pruneErr := f.Prune(ctx, nil)
		for _, err := range []error{instancesErr, backupsErr, getErr, putErr, verifyErr, pruneErr,
			target.Claim(ctx, Writer{Cluster: "c1"})} {
			requireKind(t, structs.KindUnavailable, err, text)
		}
	}
	requireAllFail("does not exist")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, target.Claim(ctx, Writer{Cluster: "c1"}))
	backUp(t, f, "b1", "one")

	// An unmounted file system leaves an empty directory.
	require.NoError(t, os.Rename(dir, dir+".away"))
	require.NoError(t, os.Mkdir(dir, 0o700))
	requireAllFail("is mounted")
	require.NoError(t, os.Remove(dir), "nothing was written")
}

func TestInvalidArguments(t *testing.T) {
	t.Parallel()
	ctx, target := t.Context(), claimed(t, Options{Dir: t.TempDir()})
	f := target.Folder("i1")
	for _, id := range []string{"", "..", "a/b", `a\b`, "a\n"} {
		_, putErr := target.Folder(id).Put(ctx, []byte("one"))
		_, backupsErr := target.Folder(id).Backups(ctx)
		_, manifestErr := f.Manifest(ctx, id)
		_, pruneErr := f.Prune(ctx, []string{id})
		for _, err := range []error{putErr, backupsErr, manifestErr, pruneErr} {
			requireKind(t, structs.KindInvalid, err, " id ")
		}
	}
	for _, size := range []int{0, ChunkSize + 1} {
		_, err := f.Put(ctx, make([]byte, size))
		requireKind(t, structs.KindInvalid, err, "invalid chunk")
	}
	for want, change := range map[string]func(*Manifest){
		"invalid backup id":   func(m *Manifest) { m.ID = "../b" },
		"among the instances": func(m *Manifest) { m.Instance.ID = "i2" },
		"has 0 disks":         func(m *Manifest) { m.Disks = nil },
		"has 27 disks":        func(m *Manifest) { m.Disks = make([]Disk, 27) },
		"not unique":          func(m *Manifest) { m.Disks = append(m.Disks, m.Disks[0]) },
		"has 0 bytes":         func(m *Manifest) { m.Disks[0].Size = 0 },
		"the index 1":         func(m *Manifest) { m.Disks[0].Chunks[0].Index = 1 },
		"the index -1":        func(m *Manifest) { m.Disks[0].Chunks[0].Index = -1 },
		"the index 0":         func(m *Manifest) { m.Disks[0].Chunks = append(m.Disks[0].Chunks, Chunk{}) },
	} {
		m := backUp(t, f, "b1", "one")
		change(m)
		_, err := f.Commit(ctx, m)
		requireKind(t, structs.KindInvalid, err, want)
	}
}

// BenchmarkChunks uses a directory, and data of which half compresses.
func BenchmarkChunks(b *testing.B) {
	f := claimed(b, Options{Dir: b.TempDir()}).Folder("i1")
	var data []byte
	for len(data) < ChunkSize {
		data = fmt.Appendf(append(data, random(4096)...), "%04096d", len(data))
	}
	sum, err := f.Put(b.Context(), data)
	require.NoError(b, err)
	for name, call := range map[string]func() error{
		"Put": func() error { _, err := f.Put(b.Context(), data); return err },
		"Get": func() error { _, err := f.Get(b.Context(), sum); return err },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(ChunkSize)
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, call())
			}
		})
	}
}
