package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// newCloudWithStore returns a cloud with a login, the image "disk", and the host h1 with a volume store.
func newCloudWithStore(t *testing.T) *testCloud {
	c := newCloud(t)
	c.login()
	hosts := volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
	require.NoError(t, hosts.AddStore(c.core.AddHost("h1").ID))
	c.alsoWork = func() { _ = hosts.Finish() }
	c.work()
	c.upload("disk")
	return c
}

func TestInstanceSnapshotNamesTheDisksThatItLacks(t *testing.T) {
	newCloudWithStore(t)
	do(t, "flavor create -memory 64 -disk 1 -ephemeral 2 two-disks")
	do(t, "instance run -flavor two-disks -image disk a")
	id := do(t, "volume create -size 1 data -t {{.id}}")
	do(t, "volume attach data a")
	require.Contains(t, run(t, "instance", "snapshot", "-detach", "a", "root-only").err,
		"leaves out the ephemeral disks of 2 GiB, the volume "+id)
}

func TestVolumesAndSnapshots(t *testing.T) {
	c := newCloudWithStore(t)
	do(t, "instance run -flavor 1 -image disk a")

	id := do(t, "volume create -size 1 data -t {{.id}}")
	require.Regexp(t, `data  in-use  /dev/vd.$`, do(t, "volume attach "+id[:6]+" a"))
	require.Regexp(t, `data +in-use .* a$`, do(t, "volume list"))
	require.Contains(t, do(t, "instance status a"), "data ("+id+")")
	require.Equal(t, "2", do(t, "volume extend -size 2 data -t {{.size_gib}}"))
	require.Equal(t, "available", do(t, "volume snapshot create data monday -t {{.status}}"))
	require.Regexp(t, `monday +available +2 +data `, do(t, "volume snapshot list"))
	require.Equal(t, "2", do(t, "volume create -snapshot monday copy -t {{.size_gib}}"))
	require.Equal(t, "available", do(t, "volume create -size 1 -image disk root -t {{.status}}"))
	require.Contains(t, refused(t, "volume delete data"), "HTTP 400")
	require.Equal(t, "available", do(t, "volume detach data -t {{.status}}"))
	require.Contains(t, refused(t, "volume detach data"), "not attached")
	do(t, "instance shelve a")
	require.Equal(t, "in-use", do(t, "volume attach data a -t {{.status}}"))
	require.Equal(t, "available", do(t, "volume detach data -t {{.status}}"))
	do(t, "instance unshelve a")
	require.Equal(t, "data", do(t, "volume status "+id[:6]+" -t {{.name}}"))

	c.failWith(func(o *instances.Operation) string { return pick(o.Status == "undoing", "", "no slot") })
	require.Contains(t, refused(t, "volume attach copy a"), "operation status")
	c.failWith(nil)
	for _, root := range []string{"-volume root", "-image disk -root-volume 1"} {
		do(t, "instance run -dry-run -flavor 1 "+root+" pet")
		require.Regexp(t, `^\[\S+\]$`, do(t, "instance run -flavor 1 "+root+" pet -t {{.volume_ids}}"))
		do(t, "instance rebuild -image disk pet")
		do(t, "instance delete pet")
	}
	do(t, "volume delete copy root")
	do(t, "volume snapshot delete monday")
	do(t, "volume delete data")
	require.Equal(t, "Status\navailable", do(t, "volume list -columns status"), "the root volume stays")
}

func TestFailuresShowTheirCauses(t *testing.T) {
	c := newCloud(t)
	c.login()
	hosts := volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
	require.NoError(t, hosts.AddStore(c.core.AddHost("h1").ID))
	c.alsoWork = func() {
		for v := range volumes.Volumes(c.core.Stale()) {
			if len(v.Jobs) > 0 {
				_ = hosts.EndJob(v.ID, &structs.Error{Kind: structs.KindInvalid, Message: "the store is full"})
			}
		}
	}
	c.work()
	c.upload("disk")
	require.Contains(t, refused(t, "volume create -size 1 data"), "the store is full")
	fail := func(text string) {
		c.failWith(func(o *instances.Operation) string { return pick(o.Status == "undoing", "", text) })
	}
	fail("volume " + do(t, "volume status data -t {{.id}}") +
		" could not be created or was lost; `openstack volume message list` has the cause")
	message := refused(t, "instance run -flavor 1 -image disk pet")
	require.Contains(t, message, "the store is full")
	require.NotContains(t, message, "openstack")

	c.failWith(nil)
	do(t, "instance run -flavor 1 -image disk a")
	fail("no space")
	require.Contains(t, refused(t, "instance shelve a"), "no space")
	c.failWith(nil)
	do(t, "instance shelve a")
	do(t, "host disable h1")
	require.Contains(t, refused(t, "instance unshelve a"), "No valid host")
}

func TestListsOfAllProjects(t *testing.T) {
	c := newCloudWithStore(t)
	c.switchProject("shop")
	id := do(t, "instance run -flavor 1 -image disk theirs -t {{.id}}")
	do(t, "network create -cidr 10.1.0.0/24 theirs")
	do(t, "server-group create theirs")
	volume := do(t, "volume create -size 1 theirs -t {{.id}}")
	do(t, "volume snapshot create theirs monday")
	t.Setenv("OS_PROJECT_NAME", "admin")
	for _, word := range []string{"network", "server-group", "volume snapshot"} {
		require.NotContains(t, do(t, word+" list"), "theirs")
		require.Contains(t, do(t, word+" list -all-projects"), "theirs")
	}
	require.Contains(t, refused(t, "instance status "+id[:8]), "whole id, which -all-projects shows")
	require.Contains(t, refused(t, "volume status "+volume[:8]), "whole id, which -all-projects shows")
	do(t, "instance status "+strings.ToUpper(id))
	do(t, "volume status "+strings.ToUpper(volume))
}
