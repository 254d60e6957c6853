package volumes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The scripts of server/volume/api test the refusals that a request can cause. These tests have the
// limits, races and invariants of the commands that only change records.

// records is a state with the available volume v of the project p and the type t. Its log must
// replay to the same state when the test ends.
type records struct {
	*fsmtest.Machine
	t     *testing.T
	hosts volumestest.Hosts
}

var volumeV = volumes.Action{VolumeID: "v", Now: 2}

func newRecords(t *testing.T, specs map[string]string) *records {
	r := &records{Machine: fsmtest.New(), t: t}
	r.hosts = volumestest.Hosts{Proposer: r, State: r.read}
	require.NoError(t, r.hosts.AddHost("a", "nova"))
	commit(r, volumes.TypeCreate, &volumes.TypeRequest{ID: "t",
		Changes: volumes.TypeChanges{Name: "fast", ExtraSpecs: volumes.MapEdit{Set: specs}}})
	commit(r, volumes.VolumeCreate, &volumes.CreateRequest{Now: 1,
		Spec: volumes.Spec{ID: "v", ProjectID: "p", TypeID: "t", SizeGiB: 2}})
	t.Cleanup(func() { require.Equal(t, r.Bytes(t), r.Replay(t)) })
	return r
}

func (r *records) read() state.Reader { return r.Store.Snapshot() }

// commit applies a command, and lets the host do its work.
func commit[Req, Resp any](r *records, c fsm.Command[Req, Resp], req *Req) Resp {
	r.t.Helper()
	out, err := c.Propose(r.t.Context(), r, req)
	require.NoError(r.t, err)
	require.NoError(r.t, r.hosts.Finish())
	return out
}

func metadataEdit(e volumes.MapEdit) *volumes.UpdateRequest {
	return &volumes.UpdateRequest{Action: volumeV, Changes: volumes.Changes{Edit: volumes.Edit{Metadata: e}}}
}

func TestUpdateOfAChangedVolume(t *testing.T) {
	t.Parallel()
	r := newRecords(t, nil)
	before := volumes.GetVolume(r.read(), "v")
	update := metadataEdit(volumes.MapEdit{Set: map[string]string{"k": "v"}})
	update.IfIndex = before.ModifyIndex
	require.Equal(t, "v", commit(r, volumes.VolumeUpdate, update).Metadata["k"])
	require.Empty(t, before.Metadata, "a reader's record has changed")
	require.True(t, structs.IsChanged(fsmtest.Propose(r, volumes.VolumeUpdate, update)))
}

func TestMetadataIsBounded(t *testing.T) {
	t.Parallel()
	r := newRecords(t, nil)
	large := func(key string) *volumes.UpdateRequest {
		return metadataEdit(volumes.MapEdit{Set: map[string]string{key: strings.Repeat("x", 100<<10)}})
	}
	commit(r, volumes.VolumeUpdate, large("a"))
	commit(r, volumes.VolumeUpdate, large("a"))
	require.Equal(t, structs.KindTooLarge, structs.KindOf(fsmtest.Propose(r, volumes.VolumeUpdate, large("b"))))
}

func TestAttachmentsAreBounded(t *testing.T) {
	t.Parallel()
	r := newRecords(t, map[string]string{volumes.SpecMultiattach: "<is> True"})
	attach := func(i int) error {
		return fsmtest.Propose(r, volumes.AttachmentCreate, &volumes.AttachRequest{Attachment: volumes.Attachment{
			ID: structs.AttachmentID(fmt.Sprint(i)), VolumeID: "v", Status: volumes.AttachmentAttached,
			Disk: &volumes.Disk{Hosts: []structs.HostID{"a"}}, External: true}})
	}
	for i := range 256 {
		require.NoError(t, attach(i))
	}
	connect := volumes.ExternalConnectRequest{ID: "0"}
	require.Equal(t, structs.KindForbidden, structs.KindOf(connect.Check(r.read())))
	require.ErrorContains(t, attach(256), "limit")
	require.Empty(t, volumes.GetVolume(r.read(), "v").Hosts, "a record gave a host access to the data")
	require.Empty(t, commit(r, volumes.AttachmentDelete, &volumes.DetachRequest{Action: volumeV, Force: true}))
	require.Equal(t, volumes.Available, volumes.GetVolume(r.read(), "v").Status)
}

func TestDeletedTypeLeavesNoQuotas(t *testing.T) {
	t.Parallel()
	r := newRecords(t, nil)
	want := volumes.QuotaLimits(r.read(), "p")
	want[volumes.QuotaBackups] = 1
	commit(r, volumes.QuotaSet, &volumes.QuotaRequest{Limits: map[string]int64{"snapshots_fast": 1}})
	commit(r, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: "p",
		Limits: map[string]int64{"gigabytes_fast": 2, "backups": 1}})
	require.Len(t, volumes.QuotaLimits(r.read(), "p"), len(want)+2)
	commit(r, volumes.VolumeDelete, &volumes.DeleteRequest{Action: volumeV})
	commit(r, volumes.TypeDelete, &volumes.TypeDeleteRequest{ID: "t"})
	require.Equal(t, want, volumes.QuotaLimits(r.read(), "p"))
}

func TestTransferMovesUsage(t *testing.T) {
	t.Parallel()
	r := newRecords(t, nil)
	commit(r, volumes.SnapshotCreate, &volumes.SnapshotCreateRequest{Snapshot: volumes.Snapshot{ID: "s",
		VolumeID: "v"}})
	used := volumes.QuotaUsage(r.read(), "p")
	// A project that is at its limits can take its own volume back.
	commit(r, volumes.QuotaSet, &volumes.QuotaRequest{Limits: map[string]int64{"volumes": 1, "snapshots": 1}})
	for _, to := range []structs.ProjectID{"p", "q"} {
		commit(r, volumes.TransferCreate, &volumes.TransferCreateRequest{Transfer: volumes.Transfer{ID: "x",
			VolumeID: "v"}})
		commit(r, volumes.TransferEnd, &volumes.TransferEndRequest{ID: "x", ProjectID: to})
		require.Equal(t, used, volumes.QuotaUsage(r.read(), to))
	}
	require.Empty(t, volumes.QuotaUsage(r.read(), "p"))
	again := fsmtest.Propose(r, volumes.TransferEnd, &volumes.TransferEndRequest{ID: "x", ProjectID: "p"})
	require.Equal(t, structs.KindNotFound, structs.KindOf(again))
}

func TestQoSLimitsFollowTheSpecs(t *testing.T) {
	t.Parallel()
	r := newRecords(t, nil)
	limits := func() volumes.Limits { return volumes.LimitsOf(r.read(), volumes.GetVolume(r.read(), "v")) }
	commit(r, volumes.QoSPut, &volumes.QoSRequest{ID: "q", Name: "slow",
		Specs: volumes.MapEdit{Set: map[string]string{"read_iops_sec_per_gb": "50"}}})
	commit(r, volumes.QoSLink, &volumes.QoSLinkRequest{ID: "q", TypeID: "t"})
	require.Equal(t, volumes.Limits{ReadIOPS: 100}, limits(), "the default consumer is back-end")
	commit(r, volumes.QoSPut, &volumes.QoSRequest{ID: "q", Consumer: "both"})
	require.Equal(t, volumes.Limits{ReadIOPS: 100}, limits())
	commit(r, volumes.QoSDelete, &volumes.QoSDeleteRequest{ID: "q", Force: true})
	require.Zero(t, limits())
}
