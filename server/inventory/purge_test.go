package inventory

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestPurgeRemovesOrphansAndKeepsThePartsOfAUsedImage(t *testing.T) {
	t.Parallel()
	const kernel = "70a599e0-31e7-49b7-b260-868f441e862b"
	core := coretest.New()
	host := core.AddHost("host").ID
	core.Write(func(tx *state.Txn) {
		images.PutImage(tx, &images.Image{ID: kernel, ProjectID: "p"})
		images.PutImage(tx, &images.Image{ID: "disk", ProjectID: "p",
			Properties: map[string]string{"kernel_id": kernel}})
		instances.PutInstance(tx, &instances.Instance{ID: "user", ProjectID: "other", ImageID: "disk"})
		instances.PutInstance(tx, &instances.Instance{ID: "own", ProjectID: "p", Lifecycle: instances.NoDelete})
		instances.PutOrphan(tx, &instances.Orphan{HostID: host,
			Guest: instances.Guest{InstanceID: "lost", Origin: &instances.GuestOrigin{ProjectID: "p"}}})
		instances.PutOrphan(tx, &instances.Orphan{HostID: host, Guest: instances.Guest{InstanceID: "replaced"},
			Kept: &instances.Kept{ID: "kept", ProjectID: "p"}})
		instances.PutDiskLoss(tx, &instances.DiskLoss{InstanceID: "replaced", ProjectID: "p"})
		tx.Undo([]state.Change{{Table: "kept_root_volumes", Before: &volumes.KeptRoot{VolumeID: "root", ProjectID: "p"}}})
	})
	_, err := Purge(t.Context(), core, policy.Caller{}, "p")
	require.NoError(t, err)
	require.NotNil(t, images.GetImage(core.Stale(), kernel))
	require.True(t, instances.GetInstance(core.Stale(), "own").Deleted())
	require.True(t, instances.GetOrphan(core.Stale(), "lost", host).Remove)
	require.True(t, instances.GetOrphan(core.Stale(), "replaced", host).Remove)
	require.Empty(t, slices.Collect(instances.DiskLosses(core.Stale())))
	require.Nil(t, volumes.GetKeptRoot(core.Stale(), "root"))
}

func TestPurgeRemovesVersionsAndTheirGrants(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	limits := objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}
	own := objects.Bucket{Name: "own", ID: "1", ProjectID: "p", Versioning: objects.VersioningEnabled}
	shared := objects.Bucket{Name: "shared", ID: "2", ProjectID: "other", Versioning: objects.VersioningEnabled}
	o := objects.Object{Key: "k"}
	o.Grants = []objects.Grant{{ProjectID: "p", Permission: objects.Read}}
	for _, b := range []objects.Bucket{own, shared} {
		_, err := objects.BucketCreate.Propose(t.Context(), core,
			&objects.BucketCreateRequest{Bucket: b, Limits: limits})
		require.NoError(t, err)
		for range objectsAtOnce {
			_, err = objects.Put.Propose(t.Context(), core,
				&objects.PutRequest{Bucket: b.Ref(), Object: o, Limits: limits})
			require.NoError(t, err)
		}
		_, err = objects.Delete.Propose(t.Context(), core,
			&objects.DeleteRequest{Bucket: b.Ref(), Objects: []objects.Deletion{{Key: "k"}}, Now: 1})
		require.NoError(t, err)
	}
	left, err := Purge(t.Context(), core, policy.Caller{}, "p")
	require.NoError(t, err)
	require.Empty(t, left)
	require.Nil(t, objects.GetBucket(core.Stale(), "own"))
	require.Zero(t, objects.Usage(core.Stale(), "p"))
	versions := slices.Collect(objects.VersionsFrom(core.Stale(), &shared, ""))
	require.Len(t, versions, objectsAtOnce+1)
	for _, v := range versions {
		require.Empty(t, v.Grants)
	}
}
