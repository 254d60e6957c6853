package commands_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// leadsTo names for each state an operation that brings an active instance there.
var leadsTo = map[instances.VMState]instances.OperationKind{
	instances.VMStopped: instances.OpStop, instances.VMPaused: instances.OpPause,
	instances.VMSuspended: instances.OpSuspend,
	instances.VMRescued:   instances.OpRescue, instances.VMShelved: instances.OpShelve,
	instances.VMShelvedOffloaded: instances.OpShelve,
	instances.VMSoftDeleted:      instances.OpSoftDelete, instances.VMResized: instances.OpResize}

// prepare brings an instance to where an operation of kind k may begin, and begins it.
func prepare(w *world, k instances.OperationKind) structs.InstanceID {
	ids, err := w.create(1)
	require.NoError(w.t, err)
	if k == instances.OpBuild {
		return ids[0]
	}
	fail := w.fail
	w.fail = nil
	w.settle()
	allowed := operation.Of(k).Allow.VM
	if len(allowed) > 0 && !slices.Contains(allowed, instances.VMActive) {
		by, ok := leadsTo[allowed[0]]
		require.True(w.t, ok, "no operation leads to %s", allowed[0])
		if allowed[0] == instances.VMShelved { // as one whose offloading failed
			w.fail = func(op *instances.Operation, _ instances.StepName) *instances.Outcome {
				if op.Kind == instances.OpShelveOffload {
					return &instances.Outcome{Error: "not now", ErrorKind: structs.KindInternal}
				}
				return nil
			}
		}
		_, err = w.start(ids[0], by)
		require.NoError(w.t, err)
		w.settle()
		require.Contains(w.t, allowed, instances.GetInstance(w.Store.Snapshot(), ids[0]).VM)
	}
	if operation.Of(k).FromDown {
		host := instances.GetInstance(w.Store.Snapshot(), ids[0]).HostID
		w.lose(host)
		w.confirmOff(host)
	}
	w.fail = fail
	_, err = w.start(ids[0], k)
	require.NoError(w.t, err)
	return ids[0]
}

// Every step of every operation, failing once, failing always, failing in a way that no retry
// cures, with every step done once and done twice: it ends, nothing is left behind, and a delete
// afterwards leaves nothing at all.
func TestEveryStepFailsInTurn(t *testing.T) {
	t.Parallel()
	modes := map[string]instances.Outcome{
		"retryable": {Error: "it broke", ErrorKind: structs.KindUnavailable, Retryable: true},
		"final":     {Error: "it broke", ErrorKind: structs.KindInternal},
		"invalid":   {Error: "it broke", ErrorKind: structs.KindInvalid},
	}
	for _, k := range operation.Kinds() {
		for _, s := range append([]operation.Step{{Name: "none"}}, operation.Steps(k)...) {
			for mode, outcome := range modes {
				for _, times := range []int{1, 2, 1000} {
					for _, twice := range []bool{false, true} {
						t.Run(fmt.Sprintf("%s/%s/%s/%d/twice=%v", k, s.Name, mode, times, twice), func(t *testing.T) {
							t.Parallel()
							w := newWorld(t, 4)
							w.twice, w.sameHost = twice, times == 2
							left := times
							var target instances.OperationKind = k
							w.fail = func(op *instances.Operation, step instances.StepName) *instances.Outcome {
								if op.Kind != target || step != s.Name || op.Status == instances.OpUndoing ||
									left == 0 {
									return nil
								}
								left--
								return &outcome
							}
							id := prepare(w, k)
							w.settle()
							w.check()
							w.fail = nil
							w.backAll()
							if ins := instances.GetInstance(w.Store.Snapshot(), id); !ins.Deleted() {
								_, err := w.start(id, instances.OpDelete)
								require.NoError(t, err)
								w.settle()
							}
							for _, o := range w.kept() {
								commit(w, commands.KeptRemove, &commands.KeptRemoveRequest{ID: o.Kept.ID})
								w.settle()
							}
							w.check()
							require.Zero(t, instances.GetQuotaUsage(w.Store.Snapshot(), "p").Cores)
							require.Empty(t, collect(instances.AllClaims(w.Store.Snapshot())))
							for _, h := range w.hosts {
								require.Empty(t, h.guests)
							}
							require.Equal(t, w.Bytes(t), w.Replay(t))
						})
					}
				}
			}
		}
	}
}

// When even undoing fails, the instance says so, keeps its claim, and a later delete cleans up.
func TestUndoFails(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	w.fail = func(*instances.Operation, instances.StepName) *instances.Outcome {
		return &instances.Outcome{Error: "no way", ErrorKind: structs.KindInternal}
	}
	w.fail = func(op *instances.Operation, s instances.StepName) *instances.Outcome {
		if s == instances.StepImage {
			return nil
		}
		return &instances.Outcome{Error: "no way", ErrorKind: structs.KindInternal}
	}
	id := prepare(w, instances.OpBuild)
	w.settle()
	w.check()
	ins := instances.GetInstance(w.Store.Snapshot(), id)
	require.Equal(t, instances.VMError, ins.VM)
	require.Contains(t, ins.Fault.Message, "create failed at step spawn on host ", "not the step that undoes it")
	require.Contains(t, ins.Fault.Message, "undoing it failed")
	require.Equal(t, "create failed at step spawn: the host's hypervisor refused. Delete the instance and create "+
		"it again; if that fails too, an administrator sees the cause.",
		ins.Fault.Public, "what a driver says may hold its host's paths")
	require.NotEmpty(t, ins.HostID, "the host may still hold something")
	w.fail = nil
	_, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	w.check()
	require.True(t, instances.GetInstance(w.Store.Snapshot(), id).Deleted())
}

// What the request itself made impossible is told to its author.
func TestFaultSaysWhatTheRequestMadeImpossible(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.fail = func(*instances.Operation, instances.StepName) *instances.Outcome {
		return &instances.Outcome{Error: "there is no disk bus \"floppy\".", ErrorKind: structs.KindNotSupported}
	}
	id := prepare(w, instances.OpBuild)
	w.settle()
	w.check()
	f := instances.GetInstance(w.Store.Snapshot(), id).Fault
	require.Contains(t, f.Public, "No valid host was found.")
	require.Contains(t, f.Public, `After the build failed on 1 of them: there is no disk bus "floppy".`)
}

func TestNoValidHostSaysWhy(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 0)
	id := prepare(w, instances.OpBuild)
	w.settle()
	w.check()
	require.Contains(t, instances.GetInstance(w.Store.Snapshot(), id).Fault.Message, "No valid host was found.")
}

// A build goes to another host when its host is lost, and the old host's guest does not survive its
// return.
func TestHostLostWhileBuilding(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	id := prepare(w, instances.OpBuild)
	w.schedule()
	first := instances.GetInstance(w.Store.Snapshot(), id).HostID
	w.hosts[first].guests[id] = 1 // it had made the guest, and died before it said so
	w.lose(first)
	w.settle()
	ins := instances.GetInstance(w.Store.Snapshot(), id)
	require.Equal(t, instances.VMActive, ins.VM)
	require.NotEqual(t, first, ins.HostID)
	require.Equal(t, uint64(2), ins.Generation)
	w.back(string(first)[len("id-"):])
	w.settle()
	w.check()
	require.Empty(t, w.hosts[first].guests)
}

// Gossip's word, proposed before a lease ended and applied after, does not bring the host back.
func TestDownStaysDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	set := func(st instances.HostStatus) instances.HostStatus {
		_, err := commands.HostStatus.Propose(context.Background(), w, &instances.HostStatusRequest{
			Changes: []instances.HostStatusChange{{HostID: "id-host-0", Epoch: 1, Status: st}}, Now: w.now})
		require.NoError(t, err)
		return instances.GetHost(w.Store.Snapshot(), "id-host-0").Status
	}
	require.Equal(t, instances.HostSuspect, set(instances.HostSuspect))
	require.Equal(t, instances.HostUp, set(instances.HostUp))
	require.Equal(t, instances.HostDown, set(instances.HostDown))
	require.Equal(t, instances.HostDown, set(instances.HostSuspect))
	require.Equal(t, instances.HostDown, set(instances.HostUp))
	require.Equal(t, instances.HostUp, w.addHost("host-0").Status, "only a registration does")
}

// Deleting an instance whose host is down is done at once, and its guest goes when the host is
// back.
func TestDeleteWhileHostDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	id := prepare(w, instances.OpBuild)
	w.settle()
	w.lose("id-host-0")
	_, err := w.start(id, instances.OpStop)
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = w.start(id, instances.OpDelete)
	require.NoError(t, err)
	ins := instances.GetInstance(w.Store.Snapshot(), id)
	require.True(t, ins.Deleted() && ins.Cleanup)
	w.settle()
	w.check()
	w.back("host-0")
	w.check()
	require.False(t, instances.GetInstance(w.Store.Snapshot(), id).Cleanup)
}

func TestStateRules(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ids, err := w.create(1)
	require.NoError(t, err)
	_, err = w.start(ids[0], instances.OpStop)
	require.EqualError(t, err, "Cannot 'stop' instance instance-0002 while it is in vm_state building")
	w.settle()
	_, err = w.start(ids[0], instances.OpStart)
	require.EqualError(t, err, "Cannot 'start' instance instance-0002 while it is in vm_state active")
	_, err = w.start(ids[0], instances.OpStop)
	require.NoError(t, err)
	_, err = w.start(ids[0], instances.OpStop)
	require.EqualError(t, err, "Cannot 'stop' instance instance-0002 while it is in task_state powering-off")
	_, err = w.start("nobody", instances.OpStop)
	require.True(t, structs.IsKind(err, structs.KindNotFound))
	d1, err := w.start(ids[0], instances.OpDelete)
	require.NoError(t, err)
	d2, err := w.start(ids[0], instances.OpDelete)
	require.NoError(t, err)
	require.Equal(t, d1, d2, "deleting what is being deleted is that deletion")
	w.settle()
	w.check()
}

func TestQuotaIsTakenWithTheInstances(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	_, err := w.create(11)
	require.EqualError(t, err, "Quota exceeded for instances: Requested 11, but already used 0 of 10 instances")
	before := w.Bytes(t)
	_, err = w.create(12)
	require.True(t, structs.IsKind(err, structs.KindQuota))
	require.Equal(t, before[len(before)-200:len(before)-20], w.Bytes(t)[len(before)-200:len(before)-20],
		"a refused request changes nothing but the index")
	_, err = w.create(10)
	require.NoError(t, err)
	_, err = w.create(1)
	require.True(t, structs.IsKind(err, structs.KindQuota))
	w.settle()
	w.check()
}

// Anything at all, in any order, with hosts lost and back: it ends, adds up, and the log replays to
// the same bytes.
func TestAnythingInAnyOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, 3)
		var all []structs.InstanceID
		w.twice, w.sameHost = rapid.Bool().Draw(t, "twice"), rapid.Bool().Draw(t, "same host")
		flaky := rapid.IntRange(0, 4).Draw(t, "flaky")
		n := 0
		w.fail = func(*instances.Operation, instances.StepName) *instances.Outcome {
			if n++; flaky > 0 && n%(flaky+1) == 0 {
				return &instances.Outcome{Error: "flaky", ErrorKind: structs.KindUnavailable, Retryable: n%2 == 0}
			}
			return nil
		}
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			w.now += structs.Time(time.Second)
			host := fmt.Sprintf("host-%d", rapid.IntRange(0, 2).Draw(t, "host"))
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0, 1:
				ids, err := w.create(rapid.IntRange(1, 3).Draw(t, "count"))
				if err == nil {
					all = append(all, ids...)
				} else if !structs.IsKind(err, structs.KindQuota) {
					t.Fatal(err)
				}
			case 2, 3:
				if len(all) > 0 {
					_, err := w.start(rapid.SampledFrom(all).Draw(t, "instance"),
						rapid.SampledFrom(operation.Kinds()[1:]).Draw(t, "kind"))
					if err != nil && !slices.Contains([]structs.Kind{structs.KindConflict, structs.KindNotFound,
						structs.KindInvalid, structs.KindQuota}, structs.KindOf(err)) {
						t.Fatal(err)
					}
				}
			case 9:
				if len(all) > 0 {
					_ = w.signal(rapid.SampledFrom(all).Draw(t, "instance"), instances.SignalAbort)
				}
			case 4:
				w.schedule()
			case 5:
				w.work()
			case 6:
				if !w.hosts[structs.HostID("id-"+host)].lost {
					w.lose(structs.HostID("id-" + host))
					if rapid.Bool().Draw(t, "confirmed as off") {
						w.confirmOff(structs.HostID("id-" + host))
					}
				}
			case 7:
				w.back(host)
			case 8:
				lost := w.hosts[structs.HostID("id-"+host)].lost
				err := w.deleteHost(structs.HostID("id-"+host), rapid.Bool().Draw(t, "force"))
				if err == nil && !lost || err != nil && !structs.IsKind(err, structs.KindConflict) &&
					!structs.IsKind(err, structs.KindNotFound) {
					t.Fatalf("deleted a host that is lost: %v: %v", lost, err)
				}
			}
		}
		for i := range 3 {
			w.back(fmt.Sprintf("host-%d", i))
		}
		w.settle()
		w.check()
		if !bytes.Equal(w.Bytes(t), w.Replay(t)) {
			t.Fatal("the same log gave other bytes")
		}
	})
}

// A snapshot restores to the same bytes, and a damaged one is refused without harm.
func TestSnapshotRoundTrip(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	_, err := w.create(5)
	require.NoError(t, err)
	w.settle()
	want := w.Bytes(t)
	st := state.NewStore()
	require.NoError(t, st.Restore(bytes.NewReader(want)))
	var got bytes.Buffer
	require.NoError(t, st.Snapshot().Persist(&got))
	require.Equal(t, want, got.Bytes())
	for _, damage := range []func([]byte) []byte{
		func(b []byte) []byte { return b[:len(b)/2] },
		func(b []byte) []byte { b[len(b)/2] ^= 0xff; return b },
		func([]byte) []byte { return []byte("something else") },
	} {
		require.Error(t, st.Restore(bytes.NewReader(damage(bytes.Clone(want)))))
		got.Reset()
		require.NoError(t, st.Snapshot().Persist(&got))
		require.Equal(t, want, got.Bytes(), "a refused snapshot changes nothing")
	}
}

// An unknown command stops the server, unless it is marked as one to ignore.
func TestUnknownCommands(t *testing.T) {
	t.Parallel()
	st := state.NewStore()
	tx := st.Begin(1)
	r := fsm.Apply(tx, 1, fsm.EncodeEntry([]fsm.Item{{Type: fsm.IgnoreUnknown | 999, Body: []byte("x")}}))
	require.True(t, structs.IsKind(r[0].Err, structs.KindNotSupported))
	require.Panics(t, func() { fsm.Apply(tx, 2, fsm.EncodeEntry([]fsm.Item{{Type: 999}})) })
	require.Panics(t, func() { fsm.Apply(tx, 2, []byte{99}) })
	tx.Abort()
}

// A command that is refused in the middle of an entry leaves no trace, and its neighbours stand.
func TestRefusedCommandRollsBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	enc := func(v any) []byte { b, err := structs.Encode(v); require.NoError(t, err); return b }
	flavor := func(id, name string) []byte {
		return enc(&instances.FlavorCreateRequest{Flavor: instances.Flavor{ID: structs.FlavorID(id), Name: name}})
	}
	tx := w.Store.Begin(100)
	r := fsm.Apply(tx, 100, fsm.EncodeEntry([]fsm.Item{{Type: instances.FlavorCreate.Type, Body: flavor("1", "a")},
		{Type: instances.FlavorCreate.Type, Body: flavor("2", "a")},
		{Type: instances.FlavorCreate.Type, Body: flavor("3", "c")}}))
	tx.Commit()
	require.NoError(t, r[0].Err)
	require.True(t, structs.IsKind(r[1].Err, structs.KindConflict))
	require.NoError(t, r[2].Err)
	require.Len(t, collect(instances.Flavors(w.Store.Snapshot())), 2)
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add(fsm.EncodeEntry([]fsm.Item{{Type: 1, Body: []byte("x")}}))
	f.Add([]byte{1, 255, 255, 255, 255, 15})
	f.Fuzz(func(t *testing.T, data []byte) {
		items, err := fsm.DecodeEntry(data)
		if err == nil && len(items) > len(data) {
			t.Fatal("more items than bytes")
		}
	})
}

func BenchmarkApply(b *testing.B) {
	for _, batch := range []int{1, 64} {
		b.Run(fmt.Sprintf("create-%d", batch), func(b *testing.B) {
			w := newWorld(b, 4)
			_, err := instances.QuotaSet.Propose(context.Background(), w, &instances.QuotaSetRequest{
				Quota: instances.Quota{ProjectID: "p", Limits: settings.UnlimitedQuota()}})
			require.NoError(b, err)
			b.ReportAllocs()
			entries := make([][]byte, b.N)
			for i := range entries {
				var items []fsm.Item
				for range batch {
					id := structs.InstanceID(w.id("instance"))
					body, err := structs.Encode(&instances.InstanceCreateRequest{
						Now: w.now, Instances: []instances.Instance{
							{ID: id, ProjectID: "p", Flavor: instances.Flavor{VCPUs: 1, MemoryMiB: 64}}},
						Operations: []instances.Operation{
							{ID: structs.OperationID(id), InstanceID: id, Kind: instances.OpBuild}},
						Evaluations: []instances.Evaluation{
							{ID: structs.EvaluationID(id), InstanceID: id, OperationID: structs.OperationID(id),
								Status: instances.EvalPending}}})
					require.NoError(b, err)
					items = append(items, fsm.Item{Type: commands.InstanceCreate.Type, Body: body})
				}
				entries[i] = fsm.EncodeEntry(items)
			}
			b.ResetTimer()
			for i, e := range entries {
				tx := w.Store.Begin(uint64(1000 + i))
				fsm.Apply(tx, uint64(1000+i), e)
				tx.Commit()
			}
			b.ReportMetric(float64(b.N*batch)/b.Elapsed().Seconds(), "creates/s")
		})
	}
}

// What cuts a migration off and then fails itself leaves the instance where it is, with nothing of
// the migration. Only the first format lets a soft delete do that.
func TestCutOffMigrationLeavesNothing(t *testing.T) {
	t.Parallel()
	w := worldOfOldHosts(t, 2, fsm.FormatFirst)
	id := prepare(w, instances.OpLiveMigrate)
	w.schedule()
	require.Len(t, collect(instances.Claims(w.Store.Snapshot(), id)), 2)
	_, err := w.start(id, instances.OpSoftDelete)
	require.NoError(t, err)
	w.fail = func(*instances.Operation, instances.StepName) *instances.Outcome {
		return &instances.Outcome{Error: "no", ErrorKind: structs.KindInternal}
	}
	w.settle()
	w.check()
	require.Equal(t, instances.VMActive, instances.GetInstance(w.Store.Snapshot(), id).VM)
}

// A soft delete ends a resize that waits, as a delete does: what comes back is where it had gone,
// and nothing is left where it was.
func TestSoftDeleteEndsResize(t *testing.T) {
	t.Parallel()
	for _, lost := range []bool{false, true} {
		w := newWorld(t, 2)
		id := prepare(w, instances.OpResize)
		w.settle()
		ins := instances.GetInstance(w.Store.Snapshot(), id)
		source := instances.GetMigration(w.Store.Snapshot(), ins.MigrationID).SourceID
		if lost {
			w.lose(source)
		}
		_, err := w.start(id, instances.OpSoftDelete)
		require.NoError(t, err)
		w.settle()
		w.check()
		require.Equal(t, instances.MigrationConfirmed,
			instances.GetMigration(w.Store.Snapshot(), ins.MigrationID).Status)
		w.backAll()
		require.Empty(t, w.hosts[source].guests)
		_, err = w.start(id, instances.OpRestore)
		require.NoError(t, err)
		w.settle()
		w.check()
		require.Equal(t, ins.HostID, instances.GetInstance(w.Store.Snapshot(), id).HostID)
	}
}
