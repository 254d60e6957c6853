package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestVolumeIsLostAndRecovered(t *testing.T) {
	c := newCloud(t)
	c.login()
	hosts := volumestest.Hosts{Proposer: c.core, State: c.core.Stale, Copies: 2}
	require.NoError(t, hosts.AddHost("h1", "z"))
	require.NoError(t, hosts.AddHost("h2", "z"))
	propose(t, volumes.VolumeCreate, c.core, &volumes.CreateRequest{Now: now(), Spec: volumes.Spec{ID: "v1",
		ProjectID: c.admin.Projects[0].ID, TypeID: volumes.DefaultTypeID, SizeGiB: 3,
		Attributes: volumes.Attributes{Name: new("data")}}})
	ok(t, "create volume on h1", "volume", "status", "data", "-t", "{{.layout.job}} on {{.layout.engine}}")
	require.NoError(t, hosts.Finish())
	require.Regexp(t, `v1 +data +available +healthy +3 +__DEFAULT__`, run(t, "volume", "list").out)
	ok(t, "[]", "volume", "list", "-degraded", "-json")
	require.Contains(t, run(t, "volume", "recover", "-host", "h2", "-yes", "v1").err, "nothing to recover")

	propose(t, volumes.CopiesChange, c.core, &volumes.CopyChangeRequest{HostID: "h1", Now: now(),
		Change: volumes.CopyChange{VolumeID: "v1", Generation: volumes.GetVolume(c.core.Stale(), "v1").Generation,
			Failed: []structs.HostID{"h2"}}})
	ok(t, "degraded", "volume", "list", "-degraded", "-all-projects", "-t", "{{range .}}{{.health}}{{end}}")
	require.NoError(t, c.core.FenceHost(t.Context(), instances.GetHost(c.core.Stale(), "h1"), now()))
	require.Regexp(t, `(?s)Health += lost\n.*h1: in sync, host is down\n.*h2: stale since 2`,
		run(t, "volume", "status", "data").out)
	require.Regexp(t, `h1 +local +down +1000 +1000 +3 +1 .*\nh2 +local +up`, run(t, "volume", "stores").out)

	const idle = "0b0e6c1e-52f3-4c0a-9d0e-3f2a41c7a001"
	require.Equal(t, ExitUsage, run(t, "volume", "abandon-move", "data").code)
	require.Contains(t, run(t, "volume", "abandon-move", idle).err, "want -yes")
	require.Contains(t, run(t, "volume", "abandon-move", "-yes", idle).err, "No guest is copying")
	require.Equal(t, ExitUsage, run(t, "volume", "recover", "data").code)
	require.Contains(t, run(t, "volume", "recover", "-host", "h3", "data").err, `host "h3" has no copy`)
	r := run(t, "volume", "recover", "-host", "h2", "data")
	require.Equal(t, ExitFailed, r.code)
	require.Regexp(t, `stale since 2.* loses all later writes`, r.err)
	ok(t, "lost", "volume", "status", "v1", "-t", "{{.health}}")
	ok(t, "degraded h2", "volume", "recover", "-host", "h2", "-yes", "data", "-t", "{{.health}} {{.layout.engine}}")
	require.Contains(t, run(t, "volume", "status", "other").err, "Volume other could not be found")
}

// An instance whose name is not known is shown by its whole id.
func TestVolumeListHasWholeIDsOfInstances(t *testing.T) {
	const instance = "cac4860a-52d1-4f0e-9a57-0c1d7e3b6f24"
	c := newCloud(t)
	c.login()
	hosts := volumestest.Hosts{Proposer: c.core, State: c.core.Stale, Copies: 1}
	require.NoError(t, hosts.AddHost("h1", "z"))
	propose(t, volumes.VolumeCreate, c.core, &volumes.CreateRequest{Now: now(), Spec: volumes.Spec{ID: "v1",
		ProjectID: c.admin.Projects[0].ID, TypeID: volumes.DefaultTypeID, SizeGiB: 1}})
	require.NoError(t, hosts.Finish())
	propose(t, volumes.AttachmentCreate, c.core, &volumes.AttachRequest{Now: now(), Attachment: volumes.Attachment{
		ID: "a1", VolumeID: "v1", InstanceID: instance, Status: volumes.AttachmentAttached}})
	require.Contains(t, run(t, "volume", "list").out, instance)
}

func TestVolumeStatusNamesBothStoresOfAMove(t *testing.T) {
	c := newCloud(t)
	c.login()
	hosts := volumestest.Hosts{Proposer: c.core, State: c.core.Stale, Shared: "pool"}
	propose(t, commands.HostRegister, c.core, &instances.HostRegisterRequest{Now: now(),
		Host: instances.Host{ID: "h1", Name: "h1", Format: fsm.FormatCurrent}})
	require.NoError(t, hosts.AddStore("h1"))
	propose(t, volumes.VolumeCreate, c.core, &volumes.CreateRequest{Now: now(), Spec: volumes.Spec{ID: "v1",
		ProjectID: c.admin.Projects[0].ID, TypeID: volumes.DefaultTypeID, SizeGiB: 1}})
	require.NoError(t, hosts.Finish())
	propose(t, commands.VolumeMove, c.core, &volumes.MoveRequest{Action: volumes.Action{VolumeID: "v1"}, Store: "local"})
	require.Regexp(t, `(?s)Status += available, moving to another store\n.*Store += ceph, moving to local\n`,
		run(t, "volume", "status", "v1").out)
	require.NoError(t, hosts.Finish())
	require.Regexp(t, `(?s)Status += available\n.*Store += local\n`, run(t, "volume", "status", "v1").out)
}
