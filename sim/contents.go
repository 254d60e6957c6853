package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// The invariants about the data of instances.
const (
	// Data that no user has deleted is on a host, as the guest of its instance or as an orphan. The exception is the
	// local disks that a job's repair has replaced or a cover has left, unless they are the oldest or the newest of
	// their slot. Those stay for seven days, which no run lasts.
	dataReachable invariant = "data-reachable"
	// An instance that got blank disks has the record of a loss until its owner acknowledges that, and the record is a
	// problem in `status`.
	lossShown invariant = "loss-in-status"
	// The last backup of lost data does not expire until its owner has acknowledged the loss.
	lastBackupStays invariant = "last-backup-stays"
)

// content stands for the data on the local disks of a guest. It is the id of the operation that made the disks blank,
// and goes with the guest through every migration. The drivers record which guest has which content: see copies.
type content structs.OperationID

// contents is the ledger of what users have a right to. It reads the final log, and shares no code with the rules
// that keep disks and backups.
type contents struct {
	current  map[structs.InstanceID]content // of the instances that have run
	replaced []*replacedContent             // oldest first
}

// replacedContent is data that the cluster has taken from its instance without a user's request.
type replacedContent struct {
	content
	instance structs.InstanceID
	host     structs.HostID
	index    uint64
	// repaired is the name of the slot if a repair has replaced the instance. dispensable is then set if the exception
	// covers the data, and unreported if it covers the record of the loss.
	repaired                string
	dispensable, unreported bool
	cover                   bool // the instance was a cover, whose end is no loss
	deleted, acknowledged   bool // by a user
}

// reset forgets the log, at its beginning and after a restore, which makes the cluster forget it too.
func (c *contents) reset() { *c = contents{current: map[structs.InstanceID]content{}} }

// noteChange follows the operations that give an instance blank disks, or delete it.
func (c *contents) noteChange(before state.Reader, index uint64, change state.Change) {
	old, _ := change.Before.(*instances.Operation)
	op, _ := change.After.(*instances.Operation)
	switch {
	case op == nil:
	case op.Kind == instances.OpBuild && op.Status == instances.OpSucceeded:
		c.current[op.InstanceID] = content(op.ID)
	case op.Kind == instances.OpEvacuate && op.OwnerID != "" && (old == nil || old.OwnerID == ""):
		c.replace(&replacedContent{instance: op.InstanceID, host: op.SourceID, index: index})
		c.current[op.InstanceID] = content(op.ID)
	case op.Kind == instances.OpDelete && old == nil:
		s := jobs.SlotOf(before, op.InstanceID)
		if s != nil && s.Run == 0 && s.Purpose != jobs.Surge {
			repair := s.Task == jobs.TaskReplace && s.Repairs > 0
			runs := jobs.Get(before, s.Key).Goal == jobs.Running
			cover := s.Task == jobs.TaskRetire && s.Purpose == jobs.Cover && runs
			if repair || cover {
				c.replace(&replacedContent{instance: op.InstanceID, index: index, repaired: s.Name(), unreported: cover,
					cover: cover, host: instances.GetInstance(before, op.InstanceID).HostID})
			}
		}
		delete(c.current, op.InstanceID)
	}
}

func (c *contents) replace(lost *replacedContent) {
	lost.content = c.current[lost.instance]
	if lost.content == "" {
		return
	}
	var older, olderLoss bool
	for _, r := range c.replaced {
		if lost.repaired != "" && r.repaired == lost.repaired {
			r.dispensable, r.unreported = r.dispensable || older, r.unreported || (olderLoss && !lost.cover)
			older = older || (!r.deleted && !r.dispensable)
			olderLoss = olderLoss || (!r.acknowledged && !r.unreported)
		}
	}
	c.replaced = append(c.replaced, lost)
}

// noteRequests follows what users decide in a log entry.
func (c *contents) noteRequests(before state.Reader, entry []byte, results []fsm.Result) {
	items, _ := fsm.DecodeEntry(entry) // it has been applied
	for i, item := range items {
		request := fsm.NewRequest(item.Type)
		if results[i].Err != nil || structs.Decode(item.Body, request) != nil {
			continue
		}
		if adoption, ok := request.(*instances.OrphanAdoptRequest); ok { // an administrator chooses one of its guests
			delete(c.current, adoption.InstanceID)
		}
		for _, r := range c.replaced {
			switch request := request.(type) {
			case *commands.KeptRemoveRequest:
				o := instances.GetKeptOrphan(before, request.ID)
				r.deleted = r.deleted || (request.Expired == 0 && o != nil && o.Guest.InstanceID == r.instance)
			case *commands.LossAcknowledgeRequest:
				r.acknowledged = r.acknowledged || (request.InstanceID == r.instance && r.index <= request.Index)
			}
		}
	}
}

// checkExpiry finds the deletion of the last backup of lost data. No user of the simulation deletes backups.
func (c *contents) checkExpiry(after state.Reader, change state.Change, saved *savedContents) error {
	old, _ := change.Before.(*backups.Backup)
	next, _ := change.After.(*backups.Backup)
	if old == nil || old.Status != backups.Available || (next != nil && next.Status == backups.Available) {
		return nil
	}
	data := saved.of(old.ID)
	for b := range backups.InFolder(after, old.Key) {
		if b.Status == backups.Available && saved.of(b.ID) == data {
			return nil
		}
	}
	for _, r := range c.replaced {
		if r.content == data && !r.acknowledged && !r.cover {
			return fmt.Errorf("%s was the last backup of what %s has lost at #%d", old.ID, r.instance, r.index)
		}
	}
	return nil
}

// checkReachable compares the ledger with the hypervisors at the end of a run.
func (c *contents) checkReachable(r state.Reader, g *guests) error {
	for _, id := range slices.Sorted(maps.Keys(c.current)) {
		if !g.reaches(r, id, c.current[id]) {
			return fmt.Errorf("no host has the data of %s", id)
		}
	}
	for _, lost := range c.replaced {
		if !lost.deleted && !lost.dispensable && !g.reaches(r, lost.instance, lost.content) {
			return fmt.Errorf("the data that %s has left on %s at #%d is gone", lost.instance, lost.host, lost.index)
		}
	}
	return nil
}

// checkRecorded wants the record of each loss.
func (c *contents) checkRecorded(r state.Reader) error {
	for _, lost := range c.replaced {
		recorded := slices.ContainsFunc(slices.Collect(instances.DiskLossesOf(r, lost.instance)),
			func(l *instances.DiskLoss) bool { return l.Index == lost.index })
		if !recorded && !lost.acknowledged && !lost.unreported {
			return fmt.Errorf("%s got blank disks at #%d, and no record says so", lost.instance, lost.index)
		}
	}
	return nil
}

// reaches reports whether a guest that the state accounts for has a content.
func (g *guests) reaches(r state.Reader, id structs.InstanceID, data content) (found bool) {
	g.update(id, func(c *copies) {
		found = g.rewound(c)
		for host := range c.power {
			o := instances.GetOrphan(r, id, host)
			known := instances.GetClaim(r, id, host) != nil || (o != nil && !o.Remove)
			found = found || (known && c.content[host] == data)
		}
	})
	return found
}
