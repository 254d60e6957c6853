package kept

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var (
	member   = policy.Caller{Authenticated: true, UserID: "u", ProjectID: "p", Roles: []string{"member", "reader"}}
	reader   = policy.Caller{Authenticated: true, UserID: "u", ProjectID: "p", Roles: []string{"reader"}}
	stranger = policy.Caller{Authenticated: true, UserID: "s", ProjectID: "q", Roles: []string{"member", "reader"}}
)

// cloud has one host, which keeps a root disk of 1.5 GiB with the id "old".
type cloud struct {
	*Service
	t       *testing.T
	core    *coretest.Core
	host    structs.HostID
	storage *volume.Service
	failure error // of the host
}

func newCloud(t *testing.T, change func(*instances.Kept)) *cloud {
	t.Parallel()
	c := &cloud{t: t, core: coretest.New()}
	c.Service = New(c.core, c, hclog.NewNullLogger())
	c.host, c.storage = c.core.AddHost("node-1").ID, volume.New(c.core, volume.Options{})
	require.NoError(t, c.stores().AddStore(c.host))
	kept := &instances.Kept{ID: "old", ProjectID: "p", Name: "web", Off: true, Flavor: instances.Flavor{RootGiB: 1}}
	change(kept)
	c.core.Write(func(tx *state.Txn) {
		instances.PutOrphan(tx, &instances.Orphan{HostID: c.host, Guest: instances.Guest{InstanceID: "i"}, Kept: kept})
	})
	return c
}

func (c *cloud) stores() volumestest.Hosts {
	return volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
}

func (c *cloud) DiskSession(context.Context, *backups.SessionRequest) (*backups.SessionReply, error) {
	reply := &backups.SessionReply{}
	reply.Result.Disks = []backups.Disk{{Name: "root", Size: 3 << 29}}
	return reply, c.failure
}

func (c *cloud) status() string { return List(c.core.Stale(), "p", false)[0].Status }

func (c *cloud) restore(caller policy.Caller, req api.KeptDiskRestoreRequest) (structs.VolumeID, error) {
	return c.Restore(c.t.Context(), caller, c.storage, "old", req)
}

func TestDiskStaysWhileAVolumeIsCreatedFromIt(t *testing.T) {
	c := newCloud(t, func(k *instances.Kept) { k.Until = 1 })
	id, err := c.restore(member, api.KeptDiskRestoreRequest{})
	require.NoError(t, err)
	v := volumes.GetVolume(c.core.Stale(), id)
	require.Equal(t, []any{"web-root", int64(2)}, []any{*v.Name, v.SizeGiB})
	require.ErrorContains(t, c.Delete(t.Context(), member, nil, "old"), "a volume is being created")
	require.NoError(t, expire(t.Context(), c.core))
	require.Equal(t, "restoring", c.status())

	read := func(host structs.HostID) error {
		_, err := c.Serve(t.Context(), &backups.KeptRequest{HostID: host, Verb: backups.VerbRead,
			Work: backups.Work{VolumeID: id, Job: v.Jobs[0].Number}})
		return err
	}
	require.NoError(t, read(c.host))
	require.Error(t, read("another host"))
	require.NoError(t, c.stores().Finish())
	require.Error(t, read(c.host), "the job has ended")
	require.NoError(t, expire(t.Context(), c.core))
	require.Equal(t, "deleting", c.status())
}

func TestRefusedRestoreCreatesNoVolume(t *testing.T) {
	c := newCloud(t, func(k *instances.Kept) { k.Encrypted = true })
	refused := func(caller policy.Caller, req api.KeptDiskRestoreRequest) error {
		_, err := c.restore(caller, req)
		require.Error(t, err)
		return err
	}
	require.Equal(t, structs.KindNotFound, structs.KindOf(refused(stranger, api.KeptDiskRestoreRequest{})))
	require.Equal(t, structs.KindForbidden, structs.KindOf(refused(reader, api.KeptDiskRestoreRequest{})))
	require.ErrorContains(t, refused(member, api.KeptDiskRestoreRequest{Disk: "swap"}), "(want root)")
	require.ErrorContains(t, refused(member, api.KeptDiskRestoreRequest{}), "name an encrypted volume type")
	c.failure = structs.Errorf(structs.KindInternal, "/srv/instances on node-1 is broken")
	require.NotContains(t, refused(member, api.KeptDiskRestoreRequest{}).Error(), "node-1")
	require.NoError(t, c.core.FenceHost(t.Context(), instances.GetHost(c.core.Stale(), c.host), 1))
	require.ErrorContains(t, refused(member, api.KeptDiskRestoreRequest{}), "is down")
	require.Empty(t, slices.Collect(volumes.Volumes(c.core.Stale())))
}

func TestWrongClockExpiresNothing(t *testing.T) {
	c := newCloud(t, func(k *instances.Kept) { k.Until = structs.TimeOf(time.Now().Add(instances.KeptFor)) })
	var step time.Duration
	c.core.Guard = clock.New(func() time.Time { return time.Now().Add(step) }, "")
	require.NoError(t, expire(t.Context(), c.core))
	step = 40 * 24 * time.Hour
	require.NoError(t, expire(t.Context(), c.core))
	require.Equal(t, "available", c.status())

	c.core.Guard.Accept()
	require.NoError(t, expire(t.Context(), c.core))
	require.Equal(t, "deleting", c.status())
}

func TestRestoredStateExpiresNothing(t *testing.T) {
	c := newCloud(t, func(k *instances.Kept) { k.Until = 1 })
	c.core.Write(instances.CancelExpiries)
	require.NoError(t, expire(t.Context(), c.core))
	require.Equal(t, "available", c.status())
}

func TestOlderHostGetsNoVolumeFromAKeptDisk(t *testing.T) {
	c := newCloud(t, func(*instances.Kept) {})
	c.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, c.host).ForVolumes()
		h.Format--
		volumes.HostChanged(tx, h, 1)
	})
	id, err := c.restore(member, api.KeptDiskRestoreRequest{})
	require.NoError(t, err)
	require.Equal(t, volumes.Error, volumes.GetVolume(c.core.Stale(), id).Status)
}
