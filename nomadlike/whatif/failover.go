package whatif

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Verdict says whether an instance could be evacuated.
type Verdict string

// Verdicts.
const (
	Movable         Verdict = "movable"
	NoRoom          Verdict = "no_room"
	DataUnreachable Verdict = "data_unreachable"
	Blocked         Verdict = "blocked" // the cluster would refuse the evacuation for another reason
)

// Fate is what becomes of an instance when its host fails.
type Fate struct {
	Instance     *instances.Instance // before the failure
	Verdict      Verdict
	To           string // name of the new host
	Filter       string // that refuses the nearest host
	Reason       string
	NeedsFencing bool // an evacuation needs proof that the host is off
	LosesDisks   bool // it has a local root disk or ephemeral disks
	// NoRestart says why the leader would not evacuate it by itself once its host is fenced; "" if it would. It has no
	// names of hosts.
	NoRestart string
}

// Domain is a set of hosts that fail together.
type Domain struct {
	Name  string
	Hosts []*instances.Host
	Fates []Fate // set by Failover

	memoryMiB int64
}

// Domains groups the hosts by a name, such as their zone. Those with the most claimed memory come first.
func Domains(r state.Reader, name func(*instances.Host) string) (all []*Domain) {
	byName := map[string]*Domain{}
	for h := range instances.Hosts(r) {
		d := byName[name(h)]
		if d == nil {
			d = &Domain{Name: name(h)}
			byName[d.Name], all = d, append(all, d)
		}
		d.Hosts, d.memoryMiB = append(d.Hosts, h), d.memoryMiB+instances.GetHostUsage(r, h.ID).Used.MemoryMiB
	}
	slices.SortFunc(all, func(a, b *Domain) int {
		return cmp.Or(cmp.Compare(b.memoryMiB, a.memoryMiB), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// Failover fails each domain in turn on a fork, evacuates its instances and sets its fates. It returns the
// domains that it has completed before the context ended.
func (s *Simulation) Failover(ctx context.Context, domains []*Domain) ([]*Domain, error) {
	for i, d := range domains {
		fork := s.Fork()
		if err := fork.Fail(ctx, d.Hosts...); err != nil {
			return nil, err
		}
		var fates []Fate
		for _, f := range fatesOn(s.State(), d.Hosts) {
			if ctx.Err() != nil {
				return domains[:i], nil
			}
			if fork.evacuate(ctx, &f); f.Verdict != "" {
				fates = append(fates, f)
			}
		}
		d.Fates = fates
	}
	return domains, nil
}

// FateOf fails the host of an instance on a fork, and evacuates that instance alone.
func (s *Simulation) FateOf(ctx context.Context, ins *instances.Instance) (Fate, error) {
	f := NewFate(s.State(), ins)
	if f.NoRestart != "" {
		return f, nil
	}
	fork := s.Fork()
	err := fork.Fail(ctx, instances.GetHost(s.State(), ins.HostID))
	if err == nil {
		fork.evacuate(ctx, &f)
	}
	return f, err
}

// NewFate returns what is known of an instance's fate without a simulation.
func NewFate(r state.Reader, ins *instances.Instance) Fate {
	h := instances.GetHost(r, ins.HostID)
	if h == nil {
		return Fate{Instance: ins, NoRestart: "it has no host"}
	}
	return Fate{Instance: ins, NeedsFencing: !h.ProvesOff(ins), LosesDisks: ins.HasLocalDisks(),
		NoRestart: commands.NoRestart(r, h, ins)}
}

// fatesOn returns the instances of hosts without verdicts, the largest first.
func fatesOn(r state.Reader, hosts []*instances.Host) (all []Fate) {
	for _, h := range hosts {
		for ins := range state.Where(instances.InstancesOnHost(r, h.ID), (*instances.Instance).Counts) {
			all = append(all, NewFate(r, ins))
		}
	}
	slices.SortStableFunc(all, func(a, b Fate) int { return largestFirst(a.Instance, b.Instance) })
	return all
}

// evacuate sets the verdict for an instance of a failed host. It sets none if the instance needs no host.
func (s *Simulation) evacuate(ctx context.Context, f *Fate) {
	id := f.Instance.ID
	d, err := s.finish(ctx, id) // an operation that was running may end on another host
	ins := instances.GetInstance(s.State(), id)
	host := instances.GetHost(s.State(), ins.HostID)
	switch volume := volumes.UnreachableDisk(s.State(), id); {
	case !ins.Counts() || ins.VM == instances.VMShelvedOffloaded:
		return
	case volume != "":
		f.Verdict, f.Reason = DataUnreachable, fmt.Sprintf("no other host has the data of volume %s", volume)
		f.NoRestart = cmp.Or(f.NoRestart, f.Reason)
		return
	case err != nil || d.Explanation != nil && d.HostID == "":
	case host != nil && host.Status != instances.HostDown:
		d.HostID = host.ID
	default:
		if !commands.Evacuable(ins) {
			f.Reason = fmt.Sprintf("an administrator must first reset its state, which is %s", ins.VM)
			reset := ins.Copy()
			reset.VM = instances.VMError
			s.write(func(tx *state.Txn) { instances.PutInstance(tx, reset) })
		}
		d, err = s.Move(ctx, id, instances.OpEvacuate, "")
	}
	f.decide(s.State(), d.HostID, d.Misses, err)
}

func (f *Fate) decide(r state.Reader, to structs.HostID, misses []scheduler.Miss, refusal error) {
	switch {
	case refusal != nil:
		f.Verdict, f.Reason = Blocked, refusal.Error()
	case to != "":
		f.Verdict, f.To = Movable, instances.GetHost(r, to).Name
	case len(misses) == 0:
		f.Verdict, f.Reason = NoRoom, "no host is left"
	default:
		f.Verdict, f.Filter, f.Reason = NoRoom, misses[0].Filters[0], misses[0].Host.Name+": "+misses[0].Reasons[0]
	}
	f.NoRestart = cmp.Or(f.NoRestart, map[Verdict]string{NoRoom: "no other host can take it",
		Blocked: "its evacuation would be refused"}[f.Verdict])
}
