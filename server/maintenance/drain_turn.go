package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxItems is the number of items that fit into a log entry, each with a name and two reasons.
const maxItems = 300

// turn takes the next step of one drain. It depends only on the state and the time.
type turn struct {
	rd      state.Reader
	now     structs.Time
	overdue bool // cold moves do not wait for jobs

	drain *moves.Drain
	host  *instances.Host
	stop  string // why no further move begins, or ""
}

// task is an item, with what the drain would begin for it.
type task struct {
	moves.Item
	stored moves.Item // empty for a new item
	ready  bool       // its next move may begin
	kind   instances.OperationKind
	ins    *instances.Instance
	slot   *jobs.Slot // that has given its budget, or nil
}

func (k *task) become(state moves.ItemState, reason string) {
	k.State, k.Reason = state, clip.Middle(reason, maxReason)
}

func (k *task) open() bool { return k.State != moves.Done && k.State != moves.Stays }

// take records what has changed, or else begins one move, or else ends the drain. It reports whether it
// has proposed anything.
func (t *turn) take(ctx context.Context, p fsm.Proposer, host structs.HostID) (bool, error) {
	if t.drain, t.host = moves.GetDrain(t.rd, host), instances.GetHost(t.rd, host); !t.drain.Active() {
		return false, nil
	}
	switch {
	case t.drain.FromBackup(t.rd): // the host may have been back in service for long
		t.stop = "the cluster's state was restored"
	case t.drain.Status == moves.DrainCancelling && t.host.Disabled:
		t.stop = "the drain was cancelled"
	case t.drain.Status == moves.DrainCancelling:
		t.stop = "host " + t.host.Name + " was enabled during the drain"
	}
	tasks, step := t.survey(), &commands.DrainStepRequest{Drain: *t.drain}
	for _, k := range tasks {
		if len(step.Items) < maxItems && (k.Item != k.stored || t.forgotten(k)) {
			step.Items = append(step.Items, k.Item)
		}
	}
	if len(step.Items) == 0 {
		if next := t.choose(tasks); next != nil {
			return true, t.begin(ctx, p, next)
		}
		if slices.ContainsFunc(tasks, (*task).open) {
			return false, nil
		}
		step.Drain.Status, step.Drain.Reason = t.verdict(tasks)
		step.Drain.EndedAt = t.now
	}
	_, err := commands.DrainStep.Propose(ctx, p, step)
	return true, err
}

// survey returns all items with their present states, the instances first.
func (t *turn) survey() (tasks []*task) {
	known := map[string]bool{}
	for it := range moves.Items(t.rd, t.host.ID) {
		tasks, known[it.ID] = append(tasks, &task{Item: *it, stored: *it}), true
	}
	add := func(it moves.Item) {
		if it.HostID, it.State = t.host.ID, moves.Pending; !known[it.ID] && t.stop == "" {
			tasks, known[it.ID] = append(tasks, &task{Item: it}), true
		}
	}
	for c := range instances.ClaimsOnHost(t.rd, t.host.ID) {
		add(moves.Item{ID: string(c.InstanceID)})
	}
	for ins := range instances.InstancesOnHost(t.rd, t.host.ID) {
		if !ins.Deleted() {
			add(moves.Item{ID: string(ins.ID)})
		}
	}
	for v := range state.Where(volumes.HostVolumes(t.rd, t.host.ID), t.onlyHere) {
		add(moves.Item{ID: string(v.ID), Volume: true})
	}
	guestsLeft := false
	for _, k := range tasks {
		if !k.Volume && k.State != moves.Done {
			t.followInstance(k)
			guestsLeft = guestsLeft || k.open()
		}
	}
	for _, k := range tasks {
		if k.Volume && k.State != moves.Done {
			t.followVolume(k, guestsLeft)
		}
	}
	return tasks
}

// forgotten reports whether a slot must be asked to leave again, because its job has ended its task.
func (t *turn) forgotten(k *task) bool {
	if !k.WaitsForJob() {
		return false
	}
	slot := jobs.SlotOf(t.rd, structs.InstanceID(k.ID))
	return slot != nil && slot.Leave != t.host.ID
}

// choose returns the task to begin, or nil. Confirmations need no room. Then come the instances that their
// jobs have taken out of service, then the largest ones, and volumes last.
func (t *turn) choose(tasks []*task) *task {
	var ready []*task
	room := t.drain.Parallel
	for _, k := range tasks {
		switch {
		case k.kind == instances.OpConfirmResize:
			return k
		case k.State == moves.Moving:
			room--
		case k.ready:
			ready = append(ready, k)
		}
	}
	if room <= 0 {
		return nil
	}
	rank := func(k *task) (class int, memoryMiB int64) {
		switch {
		case k.Volume:
			return 2, 0
		case k.slot != nil:
			return 0, k.ins.Flavor.MemoryMiB
		}
		return 1, k.ins.Flavor.MemoryMiB
	}
	slices.SortStableFunc(ready, func(a, b *task) int {
		classA, memoryA := rank(a)
		classB, memoryB := rank(b)
		return cmp.Or(classA-classB, cmp.Compare(memoryB, memoryA))
	})
	if i := slices.IndexFunc(ready, func(k *task) bool { return k.Volume || !t.groupMoves(k.ins) }); i >= 0 {
		return ready[i]
	}
	return nil
}

// begin starts the move of a task, or records that the cluster refuses it.
func (t *turn) begin(ctx context.Context, p fsm.Proposer, k *task) (err error) {
	if k.Volume {
		err = t.moveVolume(ctx, p, k)
	} else {
		err = t.moveInstance(ctx, p, k)
	}
	if !refusal(err) {
		return err
	}
	if k.kind == instances.OpLiveMigrate && structs.IsKind(err, structs.KindNotSupported) {
		k.NotLive = clip.Middle(err.Error(), maxReason)
	} else {
		k.become(moves.Stays, err.Error())
	}
	_, err = commands.DrainStep.Propose(ctx, p,
		&commands.DrainStepRequest{Drain: *t.drain, Items: []moves.Item{k.Item}})
	return err
}

// caller returns the user who has asked for the drain.
func (t *turn) caller() policy.Caller {
	return policy.Caller{UserID: t.drain.UserID, ProjectID: t.drain.ProjectID, RequestID: t.drain.RequestID}
}

func (t *turn) hostIsDown() bool { return t.host.Status == instances.HostDown || t.host.ForcedDown }

// verdict returns how a drain ends that has nothing left to do.
func (t *turn) verdict(tasks []*task) (moves.DrainStatus, string) {
	var attached int64
	for v := range state.Where(volumes.HostVolumes(t.rd, t.host.ID), t.onlyHere) {
		attached += min(1, int64(len(v.Hosts)))
	}
	failed := func(k *task) bool { return k.State == moves.Stays && (!k.Volume || t.drain.Volumes) }
	balancers := instances.BalancersOn(t.rd, t.host.ID)
	switch left := instances.GetHostUsage(t.rd, t.host.ID).Instances; {
	case t.stop != "":
		return moves.DrainCancelled, t.stop
	case left > 0:
		return moves.DrainIncomplete, fmt.Sprintf("host %s still has %s", t.host.Name, count(left, "instance"))
	case len(balancers) > 0:
		return moves.DrainIncomplete, fmt.Sprintf("host %s still has %s that no other host could take, such as %s",
			t.host.Name, count(int64(len(balancers)), "load balancer"), balancers[0].ID)
	case attached > 0:
		return moves.DrainIncomplete, fmt.Sprintf("host %s still has the only copy of %s", t.host.Name,
			count(attached, "attached volume"))
	case slices.ContainsFunc(tasks, failed):
		return moves.DrainIncomplete, fmt.Sprintf("host %s is empty, but not every move succeeded", t.host.Name)
	}
	return moves.DrainComplete, ""
}

func count(n int64, noun string) string {
	if n == 1 {
		return "one " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
