// Package whatif answers questions about placements without changing the cluster. A Simulation applies the
// real commands to a fork of the state and places with the real scheduler, so it has no rules of its own.
//
// Results depend only on the state and the arguments, unless the context ends: then they are partial, and
// say so. Instances are placed one after the other, the largest first. So "fits" is a proof, while "does
// not fit" may be pessimistic.
package whatif

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"uuid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Simulation is a private copy of a cluster. It and its forks must be used by one goroutine at a time.
type Simulation struct {
	store *state.Store
	now   structs.Time
	rng   *rand.Rand
	cache *scheduler.Cache // shared with the forks
}

// New returns a simulation that begins with the snapshot r. now is the time of all its commands.
func New(r state.Reader, now structs.Time) *Simulation { return begin(r, now, scheduler.NewCache()) }

func begin(r state.Reader, now structs.Time, cache *scheduler.Cache) *Simulation {
	// The index differs after each write, so a fork does not repeat the ids that its parent has stored.
	return &Simulation{store: state.Fork(r), now: now, rng: rand.New(rand.NewPCG(r.Index(), 0)), cache: cache}
}

// Fork returns a simulation that continues from the present state of s, without an effect on s.
func (s *Simulation) Fork() *Simulation { return begin(s.State(), s.now, s.cache) }

// State returns a snapshot of the simulated state.
func (s *Simulation) State() state.Reader { return s.store.Snapshot() }

// Propose applies a command to the simulated state, even if the context has ended. It makes a
// Simulation an fsm.Proposer.
func (s *Simulation) Propose(_ context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	var r fsm.Result
	s.write(func(tx *state.Txn) {
		r = fsm.Apply(tx, tx.Index()-state.IndexOffset(tx), fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}}))[0]
	})
	return r.Index, r.Value, r.Err
}

func (s *Simulation) write(change func(*state.Txn)) {
	tx := s.store.Begin(s.store.Index() + 1)
	change(tx)
	tx.Commit()
}

// revert undoes everything since State returned r.
func (s *Simulation) revert(r state.Reader) { s.store = state.Fork(r) }

func (s *Simulation) newID() string {
	var id uuid.UUID
	binary.BigEndian.PutUint64(id[:], s.rng.Uint64())
	binary.BigEndian.PutUint64(id[8:], s.rng.Uint64())
	return id.String()
}

// IgnoreIO disables the filters that count running operations, for questions about the long term.
func (s *Simulation) IgnoreIO() {
	s.write(func(tx *state.Txn) {
		settings.PutClusterSettings(tx, scheduler.WithoutIOFilters(*settings.GetClusterSettings(tx)))
	})
}

// Decision is the scheduler's answer for one instance.
type Decision struct {
	HostID      structs.HostID         // "" if no host takes the instance
	Explanation *instances.Explanation // never nil
	// Misses has the nearest hosts if none takes the instance. Hosts that are forced down are left out.
	Misses []scheduler.Miss
}

// keptHosts is the length of the lists of the nearest and the best hosts.
const keptHosts = 5

func (s *Simulation) scheduler() (*scheduler.Scheduler, error) {
	return scheduler.New(s.State(), s.rng, s.cache)
}

// request returns what the pending evaluation of an instance asks for.
func (s *Simulation) request(id structs.InstanceID) (*scheduler.Request, error) {
	r := s.State()
	for e := range instances.EvaluationsOfInstance(r, id) {
		if req, ok := scheduler.RequestOf(r, e); ok && e.Status == instances.EvalPending {
			return &req, nil
		}
	}
	return nil, structs.Errorf(structs.KindConflict, "instance %s does not wait for a host", id)
}

// place chooses a host for a request and commits the placement. It changes nothing if there is no host.
func (s *Simulation) place(ctx context.Context, req scheduler.Request) (Decision, error) {
	for {
		planner, err := s.scheduler()
		if err != nil {
			return Decision{}, err
		}
		p := planner.Place([]scheduler.Request{req})[0]
		d := Decision{HostID: p.HostID,
			Explanation: cmp.Or(p.Explanation, &instances.Explanation{Hosts: instances.CountHosts(s.State())})}
		if p.HostID == "" {
			all := planner.Misses(&req, func(h *instances.Host) bool { return h.ForcedDown })
			d.Misses = append(d.Misses, all[:min(len(all), keptHosts)]...)
			return d, nil
		}
		p.Explanation = nil // it would keep the evaluation in memory
		results, err := commands.PlanApply.Propose(ctx, s,
			&instances.PlanApplyRequest{Placements: []instances.Placement{p}, Now: s.now})
		if err != nil || results[0].Applied {
			return d, err
		}
		req.Avoid = append([]structs.HostID{p.HostID}, req.Avoid...)
	}
}

// largestFirst orders instances by memory, then by processors and disk.
func largestFirst(a, b *instances.Instance) int {
	x, y := scheduler.ResourcesOf(&a.Flavor), scheduler.ResourcesOf(&b.Flavor)
	return cmp.Or(cmp.Compare(y.MemoryMiB, x.MemoryMiB), cmp.Compare(y.VCPUs, x.VCPUs),
		cmp.Compare(y.DiskGiB, x.DiskGiB))
}
