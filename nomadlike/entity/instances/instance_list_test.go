package instances_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestCountByState(t *testing.T) {
	t.Parallel()
	core, want := coretest.New(), map[instances.VMState]int{}
	for _, i := range core.Fill(500).Instances {
		want[i.VM]++
	}
	delete(want, instances.VMDeleted)
	require.Equal(t, want, instances.CountByState(core.Stale()))
}

func TestTallyReadsOnlyChanges(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	all := core.Fill(150).Instances
	var tally instances.Tally[string]
	read := 0
	hosts := func(i *instances.Instance) []string { read++; return []string{i.Host} }
	before := map[string]bool{"host0": true, "host1": true}
	require.Equal(t, before, tally.Update(core.Stale(), hosts))
	read = 0
	moved := all[0].Copy()
	moved.Host = "new"
	core.Write(func(tx *state.Txn) { instances.PutInstance(tx, moved) })
	require.Equal(t, map[string]bool{"host0": true, "host1": true, "new": true}, tally.Update(core.Stale(), hosts))
	gone := moved.Copy()
	gone.VM = instances.VMDeleted
	core.Write(func(tx *state.Txn) { instances.PutInstance(tx, gone) })
	require.Equal(t, before, tally.Update(core.Stale(), hosts))
	require.Equal(t, 3, read)
}

// The order of an audit's instances is stored, so it must stay that of AllInstances.
func TestUsageAuditKeepsOrder(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	all := core.Fill(450).Instances
	core.Write(func(tx *state.Txn) { instances.DeleteHost(tx, all[1].HostID) })
	want, r := map[structs.HostID][]structs.InstanceID{}, core.Stale()
	req := instances.UsageAuditRequest{Begin: all[0].CreatedAt, End: all[0].CreatedAt.Add(time.Hour), Last: true,
		Hosts: []structs.HostID{all[0].HostID, all[4].HostID}}
	for _, i := range slices.AppendSeq(slices.Collect(instances.AllInstances(r)), instances.AllDeletedInstances(r)) {
		want[i.HostID] = append(want[i.HostID], i.ID)
	}
	want[""] = want[all[1].HostID]
	_, err := instances.UsageAuditWrite.Propose(t.Context(), core, &req)
	require.NoError(t, err)
	for _, host := range append(req.Hosts, "") {
		require.Equal(t, want[host], instances.GetUsageAudit(core.Stale(), req.Begin, req.End, host).Instances)
	}
}
