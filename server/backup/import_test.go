package backup

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// openHosts have the disks of every operation open.
type openHosts struct{}

func (openHosts) DiskSession(context.Context, *backups.SessionRequest) (*backups.SessionReply, error) {
	return &backups.SessionReply{Session: "s"}, nil
}

func newSessionCloud(t *testing.T) *cloud {
	c := newCloud(t)
	c.Hosts = openHosts{}
	c.core.Hold = func(op *instances.Operation) bool { return op.Kind.OpensDisks() }
	return c
}

func (c *cloud) importAs(caller policy.Caller, change func(*target.Manifest, *api.ImportRequest)) (*api.Import, error) {
	m := &target.Manifest{Disks: []target.Disk{{Size: 1<<30 + 1, Bus: "sata"}, {Size: 1, BootIndex: -1}},
		Instance: target.Instance{Name: "web", Flavor: target.Flavor{VCPUs: 1, MemoryMiB: 32}},
		Ports: []target.Port{{NetworkID: networkID, MAC: "52-54-00-AA-00-01",
			FixedIPs: []target.FixedIP{{Address: netip.MustParseAddr("10.0.7.7")}}}}}
	req := &api.ImportRequest{}
	if change != nil {
		change(m, req)
	}
	req.Manifest, _ = json.Marshal(m)
	i, err := c.BeginImport(c.ctx, caller, c.compute, req)
	c.must(nil)
	return i, err
}

// endSession reports the end of an import's step, as its host does.
func (c *cloud) endSession(id structs.InstanceID, data, failure string) {
	op := instances.GetOperation(c.core.Stale(), c.instance(id).OperationID)
	propose(c, commands.OperationReport, &instances.OperationReportRequest{Now: c.now(), Outcomes: []instances.Outcome{{
		OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation, Data: []byte(data),
		Error: failure}}})
}

func TestUnfinishedImportCannotStart(t *testing.T) {
	c := newSessionCloud(t)
	planned, err := c.importAs(alice, func(_ *target.Manifest, r *api.ImportRequest) { r.DryRun = true })
	require.NoError(t, err)
	require.Empty(t, slices.Collect(instances.AllInstances(c.core.Stale())))
	i, err := c.importAs(alice, nil)
	require.NoError(t, err)
	require.Equal(t, planned.Plan, i.Plan)
	require.EqualValues(t, 2, i.Plan.Volumes[0].SizeGiB)
	require.Equal(t, []api.ImportPort{{NetworkID: networkID, Network: "private", MAC: "52:54:00:aa:00:01",
		Addresses: []string{"10.0.7.7"}}}, i.Plan.Ports)
	id := structs.InstanceID(i.ID)

	for _, end := range [][2]string{{"", ""}, {instances.ImportFinished, "the flush has failed"}} {
		c.endSession(id, end[0], end[1])
		var allowed []instances.OperationKind
		for _, kind := range operation.Kinds()[1:] {
			if operation.Of(kind).Check(c.instance(id)) == nil {
				allowed = append(allowed, kind)
			}
		}
		require.ElementsMatch(t, []instances.OperationKind{instances.OpDelete, instances.OpSoftDelete,
			instances.OpEvacuate, instances.OpRestoreBackup, instances.OpImportDisks}, allowed)
		again, err := c.importAs(alice, nil)
		require.NoError(t, err)
		require.Equal(t, []string{i.ID, "open"}, []string{again.ID, again.Status})
	}
	_, err = c.importAs(alice, func(m *target.Manifest, _ *api.ImportRequest) { m.Disks[1].Size++ })
	requireKind(t, structs.KindConflict, "other hardware", err)
	_, err = c.ServeImport(c.ctx, mallory, id, backups.SessionRequest{Verb: backups.VerbWrite})
	requireKind(t, structs.KindNotFound, i.ID, err)
	_, err = c.ServeImport(c.ctx, alice, id, backups.SessionRequest{Verb: backups.VerbFinish, Data: []byte("keys")})
	requireKind(t, structs.KindInvalid, "takes no UEFI variables", err)

	c.endSession(id, instances.ImportFinished, "")
	require.NoError(t, operation.Of(instances.OpStart).Check(c.instance(id)))
	_, err = c.ServeImport(c.ctx, alice, id, backups.SessionRequest{Verb: backups.VerbWrite, Session: "s"})
	require.ErrorIs(t, err, backups.ErrSessionEnded)
}

func TestImportContinuesOnlyWithItsOwnSource(t *testing.T) {
	c := newSessionCloud(t)
	first, err := c.importAs(alice, nil)
	require.NoError(t, err)
	second, err := c.importAs(alice, nil)
	require.NoError(t, err)
	require.Equal(t, []bool{false, true}, []bool{first.Busy, second.Busy})
	c.endSession(structs.InstanceID(first.ID), "", "")
	_, err = c.importAs(alice, func(_ *target.Manifest, r *api.ImportRequest) { r.Origin = "a twin" })
	requireKind(t, structs.KindConflict, "other hardware, files or options", err)

	c.restoreState()
	_, err = c.importAs(alice, nil)
	requireKind(t, structs.KindConflict, "may have finished and been used", err)
}

func TestManifestGivesNoRights(t *testing.T) {
	c := newSessionCloud(t)
	for want, change := range map[string]func(*target.Manifest, *api.ImportRequest){
		"firmware state":       func(m *target.Manifest, _ *api.ImportRequest) { m.TPMKey = []byte("key") },
		"invalid machine type": func(m *target.Manifest, _ *api.ImportRequest) { m.Instance.MachineType = "pc,x=y" },
		"invalid MAC":          func(m *target.Manifest, _ *api.ImportRequest) { m.Ports[0].MAC = "ff:ff:ff:ff:ff:ff" },
		"27 disks":             func(m *target.Manifest, _ *api.ImportRequest) { m.Disks = make([]target.Disk, 27) },
		"has -1 bytes":         func(m *target.Manifest, _ *api.ImportRequest) { m.Disks[0].Size = -1 },
		"no flavor":            func(m *target.Manifest, _ *api.ImportRequest) { m.Instance.Flavor.VCPUs = 2 },
		"gigabytes":            func(m *target.Manifest, _ *api.ImportRequest) { m.Disks[0].Size = 60 << 40 },
	} {
		_, err := c.importAs(alice, change)
		require.ErrorContains(t, err, want)
	}
	claim := func(m *target.Manifest, _ *api.ImportRequest) {
		m.Instance.ProjectID = "q"
		m.Instance.ImageProperties = map[string]string{"kernel_id": imageID, "image_id": imageID, "os_type": "linux"}
	}
	_, err := c.importAs(mallory, claim)
	require.ErrorContains(t, err, "no network")
	require.Empty(t, slices.Collect(instances.AllInstances(c.core.Stale())))

	shared := *networks.GetNetwork(c.core.Stale(), networkID)
	shared.Shared = true
	propose(c, networks.NetworkUpdate, &networks.NetworkUpdateRequest{Network: shared})
	i, err := c.importAs(mallory, claim)
	require.NoError(t, err)
	require.Equal(t, []api.ImportPort{{NetworkID: networkID, Network: "private", Addresses: []string{}}}, i.Plan.Ports)
	require.Equal(t, map[string]string{"os_type": "linux"}, c.instance(structs.InstanceID(i.ID)).ImageProps)
	require.ErrorContains(t, checkVariables([]byte("text")), "528 KiB")
}

func TestIdleImportIsDeleted(t *testing.T) {
	c := newSessionCloud(t)
	ids := map[string]structs.InstanceID{}
	for _, name := range []string{"idle", "open", "finished"} {
		i, err := c.importAs(alice, func(_ *target.Manifest, r *api.ImportRequest) { r.Name = name })
		require.NoError(t, err)
		ids[name] = structs.InstanceID(i.ID)
	}
	c.endSession(ids["idle"], "", "")
	c.endSession(ids["finished"], instances.ImportFinished, "")
	disk := structs.VolumeID(c.instance(ids["idle"]).Incomplete.Disks[0])
	for _, idle := range []time.Duration{importLifetime - time.Minute, importLifetime + time.Minute} {
		c.must(DeleteIdleImports(c.ctx, c.core, c.core.Stale(), c.clock.Add(idle)))
		for name, id := range ids {
			require.Equal(t, name == "idle" && idle > importLifetime, c.instance(id).Deleted(), name)
		}
	}
	require.Nil(t, volumes.GetVolume(c.core.Stale(), disk))
}

func TestWhoMayExport(t *testing.T) {
	c := newSessionCloud(t)
	id := c.boot()
	e, err := c.BeginExport(c.ctx, alice, id)
	require.NoError(t, err)
	read := func(caller policy.Caller) error {
		req := backups.SessionRequest{Verb: backups.VerbRead}
		_, err := c.ServeExport(c.ctx, caller, structs.OperationID(e.ID), req)
		return err
	}
	require.NoError(t, read(alice))
	_, err = c.PlanExport(c.ctx, alice, id)
	requireKind(t, structs.KindConflict, "exportDisks", err)
	demoted := alice
	demoted.Roles = []string{"reader"}
	requireKind(t, structs.KindNotFound, "no export", read(mallory))
	requireKind(t, structs.KindForbidden, "exports:create", read(demoted))
	c.must(c.compute.Stop(c.ctx, alice, id))
	require.ErrorIs(t, read(alice), backups.ErrSessionEnded)

	c.core.Write(func(tx *state.Txn) {
		ins := instances.GetInstance(tx, id).Copy()
		ins.Flavor.ExtraSpecs = map[string]string{"hw:ephemeral_encryption": "true"}
		instances.PutInstance(tx, ins)
	})
	_, err = c.BeginExport(c.ctx, alice, id)
	requireKind(t, structs.KindForbidden, "exports:decrypt", err)
	_, err = c.PlanExport(c.ctx, alice, id)
	requireKind(t, structs.KindForbidden, "exports:decrypt", err)
	_, err = c.BeginExport(c.ctx, root, id)
	require.NoError(t, err)
}
