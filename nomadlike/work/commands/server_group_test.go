package commands_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func (w *world) group(p instances.ServerGroupPolicy, perHost int64) structs.ServerGroupID {
	g, err := instances.ServerGroupCreate.Propose(context.Background(), w, &instances.ServerGroupCreateRequest{
		Group: instances.ServerGroup{ID: structs.ServerGroupID(w.id("group")),
			ProjectID: "p", UserID: "u", Policy: p, MaxPerHost: perHost}})
	require.NoError(w.t, err)
	return g.ID
}

func (w *world) createIn(g structs.ServerGroupID, n int) ([]structs.InstanceID, error) {
	req := &instances.InstanceCreateRequest{Now: w.now, MinCount: n}
	for range n {
		id, op := structs.InstanceID(w.id("instance")), structs.OperationID(w.id("op"))
		req.Instances = append(req.Instances, instances.Instance{ID: id, ProjectID: "p", UserID: "u", ServerGroupID: g,
			Flavor: instances.Flavor{VCPUs: 1, MemoryMiB: 512}})
		req.Operations = append(req.Operations, instances.Operation{ID: op, InstanceID: id, ProjectID: "p",
			Kind: instances.OpBuild})
		req.Evaluations = append(req.Evaluations, instances.Evaluation{
			ID: structs.EvaluationID(w.id("eval")), InstanceID: id, OperationID: op, Status: instances.EvalPending})
	}
	return commands.InstanceCreate.Propose(context.Background(), w, req)
}

// placeAll submits one placement for each instance in one plan and returns which were taken.
func (w *world) placeAll(ids []structs.InstanceID, hosts ...structs.HostID) (taken []bool) {
	r := w.Store.Snapshot()
	req := &instances.PlanApplyRequest{Now: w.now}
	for i, id := range ids {
		for e := range instances.PendingEvaluations(r) {
			if e.InstanceID == id {
				req.Placements = append(req.Placements, instances.Placement{
					EvaluationID: e.ID, InstanceID: id, OperationID: e.OperationID, HostID: hosts[i]})
			}
		}
	}
	require.Len(w.t, req.Placements, len(ids))
	results, err := commands.PlanApply.Propose(context.Background(), w, req)
	require.NoError(w.t, err)
	for _, x := range results {
		require.False(w.t, x.Stale)
		require.Equal(w.t, x.Applied, x.Reason == "")
		taken = append(taken, x.Applied)
	}
	return taken
}

// Two placements that were planned at once do not both land where the group's policy lets only one.
func TestGroupPolicyIsJudgedWhenPlansAreApplied(t *testing.T) {
	t.Parallel()
	const a, b = structs.HostID("id-host-0"), structs.HostID("id-host-1")
	for _, c := range []struct {
		policy  instances.ServerGroupPolicy
		perHost int64
		hosts   []structs.HostID
		want    []bool
	}{
		{instances.PolicyAntiAffinity, 0, []structs.HostID{a, a, b}, []bool{true, false, true}},
		{instances.PolicyAntiAffinity, 2, []structs.HostID{a, a, a}, []bool{true, true, false}},
		{instances.PolicyAffinity, 0, []structs.HostID{a, b, a}, []bool{true, false, true}},
		{instances.PolicySoftAntiAffinity, 0, []structs.HostID{a, a, a}, []bool{true, true, true}},
		{instances.PolicySoftAffinity, 0, []structs.HostID{a, b, a}, []bool{true, true, true}},
	} {
		w := newWorld(t, 2)
		ids, err := w.createIn(w.group(c.policy, c.perHost), 3)
		require.NoError(t, err)
		require.Equal(t, c.want, w.placeAll(ids, c.hosts...), "%s", c.policy)
	}
}

// A deleted member makes room, and a deleted group lets everybody be.
func TestGroupAfterDeletions(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	g := w.group(instances.PolicyAntiAffinity, 0)
	ids, err := w.createIn(g, 2)
	require.NoError(t, err)
	require.Equal(t, []bool{true, false}, w.placeAll(ids, "id-host-0", "id-host-0"))
	_, err = w.start(ids[0], instances.OpDelete)
	require.NoError(t, err)
	for w.work() {
	}
	require.Len(t, collect(instances.GroupMembers(w.Store.Snapshot(), g)), 1)
	require.Equal(t, []bool{true}, w.placeAll(ids[1:], "id-host-0"))
	more, err := w.createIn(g, 1)
	require.NoError(t, err)
	require.Equal(t, []bool{false}, w.placeAll(more, "id-host-0"))
	_, err = instances.ServerGroupDelete.Propose(context.Background(), w, &instances.ServerGroupDeleteRequest{ID: g})
	require.NoError(t, err)
	require.Equal(t, []bool{true}, w.placeAll(more, "id-host-0"))
	_, err = w.createIn(g, 1)
	require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)
	_, err = instances.ServerGroupDelete.Propose(context.Background(), w, &instances.ServerGroupDeleteRequest{ID: g})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	w.settle()
	require.Equal(t, w.Bytes(t), w.Replay(t))
}

// Members are counted by user, and a request that asks for more than the quota makes none.
func TestGroupQuotas(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	update := func(user structs.UserID, set map[string]int64) {
		_, err := instances.QuotaUpdate.Propose(context.Background(), w, &instances.QuotaUpdateRequest{
			ProjectID: "p", UserID: user, Set: set})
		require.NoError(t, err)
	}
	update("", map[string]int64{"server_group_members": 2, "server_groups": 2})
	g := w.group(instances.PolicySoftAffinity, 0)
	_, err := w.createIn(g, 3)
	require.True(t, structs.IsKind(err, structs.KindQuota), "%v", err)
	require.Zero(t, instances.GetQuotaUsage(w.Store.Snapshot(), "p").Instances)
	_, err = w.createIn(g, 2)
	require.NoError(t, err)
	_, err = w.createIn(g, 1)
	require.EqualError(t, err, "Quota exceeded, too many servers in group")
	update("u", map[string]int64{"server_groups": 1})
	_, err = instances.ServerGroupCreate.Propose(context.Background(), w, &instances.ServerGroupCreateRequest{
		Group: instances.ServerGroup{ID: "x", ProjectID: "p", UserID: "u"}})
	require.EqualError(t, err, "Quota exceeded, too many server groups.")
	_, err = instances.ServerGroupCreate.Propose(context.Background(), w, &instances.ServerGroupCreateRequest{
		Group: instances.ServerGroup{ID: "y", ProjectID: "p", UserID: "v"}})
	require.NoError(t, err)
	_, err = instances.ServerGroupCreate.Propose(context.Background(), w, &instances.ServerGroupCreateRequest{
		Group: instances.ServerGroup{ID: "z", ProjectID: "p", UserID: "v"}})
	require.EqualError(t, err, "Quota exceeded, too many server groups.")
}

const thirdHost, fourthHost structs.HostID = "id-host-2", "id-host-3"

// members builds one member of a group on each of the hosts.
func (w *world) members(g structs.ServerGroupID, hosts ...structs.HostID) []structs.InstanceID {
	ids, err := w.createIn(g, len(hosts))
	require.NoError(w.t, err)
	require.NotContains(w.t, w.placeAll(ids, hosts...), false)
	for w.work() {
	}
	return ids
}

func (w *world) mustStart(id structs.InstanceID, k instances.OperationKind) {
	_, err := w.start(id, k)
	require.NoError(w.t, err)
}

func TestOverlappingMovesKeepAntiAffinity(t *testing.T) {
	t.Parallel()
	for _, kind := range []instances.OperationKind{instances.OpLiveMigrate, instances.OpMigrate, instances.OpResize,
		instances.OpEvacuate} {
		for perHost, want := range map[int64][]bool{1: {true, false, false}, 2: {true, true, false}} {
			w, hosts := newWorld(t, 4), []structs.HostID{firstHost, secondHost, thirdHost}
			ids := w.members(w.group(instances.PolicyAntiAffinity, perHost), hosts...)
			for i, id := range ids {
				if kind == instances.OpEvacuate {
					w.lose(hosts[i])
					w.confirmOff(hosts[i])
				}
				w.mustStart(id, kind)
			}
			require.Equal(t, want, w.placeAll(ids, fourthHost, fourthHost, fourthHost), kind)
		}
	}
}

// A move can be reverted until it is confirmed, so no other member may count on its result.
func TestUnconfirmedMoveHoldsBothHosts(t *testing.T) {
	t.Parallel()
	for policy, free := range map[instances.ServerGroupPolicy]structs.HostID{
		instances.PolicyAntiAffinity: firstHost, instances.PolicyAffinity: secondHost} {
		w := newWorld(t, 2)
		g := w.group(policy, 0)
		ids := w.members(g, firstHost)
		w.mustStart(ids[0], instances.OpMigrate)
		require.Equal(t, []bool{true}, w.placeAll(ids, secondHost))
		more, err := w.createIn(g, 1)
		require.NoError(t, err)
		for moving := true; moving; moving = w.work() {
			require.Equal(t, []bool{false}, w.placeAll(more, firstHost), policy)
			require.Equal(t, []bool{false}, w.placeAll(more, secondHost), policy)
		}
		w.mustStart(ids[0], instances.OpConfirmResize)
		for w.work() {
		}
		require.Equal(t, []bool{true}, w.placeAll(more, free), policy)
	}
}

func TestAffinityGroupLeavesAFencedHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	g := w.group(instances.PolicyAffinity, 0)
	ids := w.members(g, firstHost, firstHost, firstHost)
	w.lose(firstHost)
	_, err := w.start(ids[0], instances.OpStop)
	require.ErrorContains(t, err, "its host is down")
	more, err := w.createIn(g, 1)
	require.NoError(t, err)
	require.Equal(t, []bool{false}, w.placeAll(more, secondHost), "the members may still run")

	w.confirmOff(firstHost)
	for _, id := range ids {
		w.mustStart(id, instances.OpEvacuate)
	}
	require.Equal(t, []bool{true, false, true}, w.placeAll(ids, secondHost, thirdHost, secondHost))
	require.Equal(t, w.Bytes(t), w.Replay(t))
}
