package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	statefile "github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/image/store"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var (
	bucket   = objects.BucketRef{Name: "b", ID: "id"}
	noLimits = objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}
)

// addFiles gives the server its stores of images and objects.
func (c *cloud) addFiles() {
	blobs, err := blob.Open(c.t.TempDir(), nil)
	require.NoError(c.t, err)
	c.core.BlobStore = blob.Single{Store: blobs, ServerID: "server"}
	c.files.Objects, err = objectstore.New(objectstore.Config{ID: "server", Dir: c.t.TempDir()}, c.core)
	require.NoError(c.t, err)
	c.files.Images, err = store.NewSet("")
	require.NoError(c.t, err)
	c.files.Keys = func() (map[string][]byte, error) {
		return map[string][]byte{"ca": nil, "root-key": []byte("key")}, nil
	}
}

// newWholeCloud has a bucket, data for its image, and a policy for all projects.
func newWholeCloud(t *testing.T) *cloud {
	c := newCloud(t)
	propose(c, objects.BucketCreate, &objects.BucketCreateRequest{Limits: noLimits,
		Bucket: objects.Bucket{Name: bucket.Name, ID: bucket.ID, ProjectID: "p"}})
	sums, err := c.storeBlob(c.ctx, bytes.NewReader(chunkOf("image")))
	require.NoError(t, err)
	img := images.GetImage(c.core.Stale(), imageID).Copy()
	img.SHA512, img.Size = sums.SHA512, sums.Size
	propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Image: *img})
	p := nightly
	p.AllProjects = true
	require.NoError(t, c.setPolicy(root, p))
	return c
}

func (c *cloud) putObject(key string, data []byte) objects.Piece {
	w, err := c.files.Objects.Create(c.ctx, int64(len(data)))
	require.NoError(c.t, err)
	defer w.Close()
	_, err = w.Write(data)
	require.NoError(c.t, err)
	piece, err := w.Spread(c.ctx)
	require.NoError(c.t, err)
	propose(c, objects.Put, &objects.PutRequest{Bucket: bucket, Fresh: true, Limits: noLimits,
		Object: objects.Object{Key: key, Size: piece.Size, Pieces: []objects.Piece{piece}}})
	return piece
}

func (c *cloud) requireObject(p objects.Piece, want []byte) {
	r, err := c.files.Objects.Open(c.ctx, []objects.Piece{p}, 0, p.Size)
	require.NoError(c.t, err)
	defer r.Close()
	got, err := io.ReadAll(r)
	require.NoError(c.t, err)
	require.True(c.t, bytes.Equal(want, got))
}

// saveAll runs the policy of a cloud without instances, and returns the backup of the cloud.
func (c *cloud) saveAll() *backups.Backup {
	c.clock = c.clock.Add(24 * time.Hour)
	require.NoError(c.t, c.RunPolicy(c.ctx, root, nightly.Name))
	c.round()
	require.True(c.t, backups.HoldsData(c.core.Stale()))
	c.runTasks()
	require.False(c.t, backups.HoldsData(c.core.Stale()))
	b := slices.Collect(backups.OfSource(c.core.Stale(), cloudSource(c.core.Stale()).ID))[0]
	require.Equal(c.t, backups.Available, b.Status, b.Error)
	return b
}

func (c *cloud) cloudChunks() []string {
	files, _ := filepath.Glob(filepath.Join(c.dir, "clouds", "*", "chunks", "*", "*"))
	return files
}

func acceptState(*statefile.Info, []byte) error { return nil }

func keepNothing() (string, error) { return "", nil }

func TestCloudComesBackFromItsTarget(t *testing.T) {
	c := newWholeCloud(t)
	large := bytes.Repeat([]byte("large"), 1<<20)
	pieces := []objects.Piece{c.putObject("small", []byte("small")), c.putObject("large", large)}
	first := c.saveAll()
	c.putObject("later", []byte("later"))
	second := c.saveAll()
	for _, caller := range []policy.Caller{alice, {Authenticated: true, UserID: "unscoped", Roles: alice.Roles}} {
		_, err := Find(c.core.Stale(), caller, RuleShow, first.ID)
		requireKind(t, structs.KindNotFound, "does not exist", err)
	}
	_, _, err := c.restore(root, first.ID, api.BackupRestoreRequest{Name: "x"})
	requireKind(t, structs.KindInvalid, "operator backup restore", err)

	_, err = c.RestoreCloud(c.ctx, &api.CloudRestoreRequest{}, acceptState, keepNothing)
	requireKind(t, structs.KindConflict, "-replace", err)

	fresh := cloudAt(t, target.Options{Name: "store", Dir: c.dir})
	_, err = fresh.RestoreCloud(c.ctx, &api.CloudRestoreRequest{}, func(*statefile.Info, []byte) error {
		return context.Canceled
	}, keepNothing)
	require.ErrorIs(t, err, context.Canceled)
	at := api.Time{Time: first.CreatedAt.Time()}
	r, err := fresh.RestoreCloud(c.ctx, &api.CloudRestoreRequest{At: at}, acceptState, keepNothing)
	require.NoError(t, err)
	require.Equal(t, string(first.ID), r.BackupID)
	require.Equal(t, 3, r.Files)
	fresh.requireObject(pieces[0], []byte("small"))
	fresh.requireObject(pieces[1], large)
	require.Equal(t, 2, objects.BlobCount(fresh.core.Stale()))
	_, size, err := fresh.core.Blobs().Open(c.ctx, images.GetImage(fresh.core.Stale(), imageID).SHA512)
	require.NoError(t, err)
	require.EqualValues(t, backups.ChunkSize, size)
	require.Equal(t, backups.Available, fresh.record(second.ID).Status, "a backup that is newer than the state")
	require.False(t, backups.HoldsData(fresh.core.Stale()), "the state has its own run as under way")

	var keys map[string][]byte
	_, _, err = target.FindCloud(c.ctx, fresh.Targets.Own, time.Time{}, func(b target.CloudBackup) (err error) {
		keys, err = b.Folder.ReadKeys(c.ctx, b.Manifest)
		return err
	})
	require.NoError(t, err)
	require.Equal(t, map[string][]byte{"ca": {}, "root-key": []byte("key")}, keys)
}

func TestCloudGoesOnWithoutLostAndDamagedFiles(t *testing.T) {
	c := newWholeCloud(t)
	kept := c.putObject("kept", []byte("kept"))
	c.saveAll()
	before := c.cloudChunks()
	// New stores lack everything. What the last backup has stays in the next one.
	c.putObject("lost", []byte("lost")) // most likely in the pack of the other one
	c.addFiles()
	c.useTarget(target.Options{Name: "store", Dir: c.dir})
	require.Equal(t, 1, c.saveAll().Content.LostFiles)
	require.Len(t, c.cloudChunks(), len(before)+1, "only the state is new")

	slices.SortFunc(before, func(a, b string) int { return int(sizeOf(t, a) - sizeOf(t, b)) })
	require.NoError(t, os.WriteFile(before[2], []byte("rot"), 0o600)) // after the keys and the object: the image
	_, err := c.RestoreCloud(c.ctx, &api.CloudRestoreRequest{Replace: true}, acceptState, keepNothing)
	requireKind(t, structs.KindConflict, "-allow-damaged", err)
	r, err := c.RestoreCloud(c.ctx, &api.CloudRestoreRequest{Replace: true, AllowDamaged: true}, acceptState,
		keepNothing)
	require.NoError(t, err)
	require.Equal(t, 2, r.Missing)
	c.requireObject(kept, []byte("kept"))
}

func TestEmptyCloudRestoresAllThatIsWhole(t *testing.T) {
	c := newWholeCloud(t)
	p := nightly
	p.AllProjects, p.Keep = true, backups.Keep{Last: 9}
	require.NoError(t, c.setPolicy(root, p))
	oldest := c.saveAll()
	c.clock = c.clock.Add(300 * day)
	c.saveAll() // with a wrong date
	c.clock = c.clock.Add(-300 * day)
	id := c.boot()
	b := c.backUp(id, "data")
	require.NoError(t, c.compute.Reboot(c.ctx, alice, id, true))
	wanted := c.saveAll()
	before := c.cloudChunks()
	c.saveAll()
	for _, chunk := range c.cloudChunks() {
		if !slices.Contains(before, chunk) { // the state of the newest backup
			require.NoError(t, os.Truncate(chunk, 0))
		}
	}
	require.NoError(t, os.Truncate(filepath.Join(c.dir, "clouds", oldest.SourceID, "manifests", string(oldest.ID)), 0))
	require.NoError(t, os.WriteFile(filepath.Join(c.dir, "instances", string(id), "manifests", "newer"), nil, 0o600))

	fresh := cloudAt(t, target.Options{Name: "store", Dir: c.dir})
	r, err := fresh.RestoreCloud(c.ctx, &api.CloudRestoreRequest{}, func(info *statefile.Info, _ []byte) error {
		require.Zero(t, info.Running)
		return nil
	}, keepNothing)
	require.NoError(t, err)
	require.Equal(t, string(wanted.ID), r.BackupID)
	require.Equal(t, 1, r.Running)
	require.Len(t, r.Damaged.All(), 3)
	require.Equal(t, backups.Available, fresh.record(b).Status)
}

func sizeOf(t *testing.T, path string) int64 {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.Size()
}

func TestAFileChangesOnlyItsPack(t *testing.T) {
	t.Parallel()
	packs := func(without int) map[string]bool {
		s, all := shelf{}, map[string]bool{}
		for i := range 2000 {
			if i != without {
				s.add(target.File{Name: fmt.Sprint("file", i), Size: 100 << 10})
			}
		}
		for _, d := range s.packs {
			all[fmt.Sprint(d.Files)] = true
		}
		return all
	}
	whole, changed := packs(-1), 0
	require.InDelta(t, 50, len(whole), 25)
	for pack := range packs(700) {
		if !whole[pack] {
			changed++
		}
	}
	require.Equal(t, 1, changed)
}
