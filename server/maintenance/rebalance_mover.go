package maintenance

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// specRebalance is the extra spec of flavors whose value "false" keeps the rebalancer away.
const specRebalance = "kilonova:rebalance"

// mover is an instance that the rebalancer may move.
type mover struct {
	*instances.Instance
	kind  instances.OperationKind
	from  *hostLoad
	claim instances.Resources
}

// kindOf returns how the rebalancer moves an instance. It restarts no guest.
func kindOf(ins *instances.Instance) instances.OperationKind {
	if ins.VM == instances.VMStopped {
		return instances.OpMigrate
	}
	return instances.OpLiveMigrate
}

// moverOf returns nil for an instance that must stay in this cycle. ins may be nil.
func (c *cycle) moverOf(ins *instances.Instance) *mover {
	if ins == nil || c.idle[ins.HostID] == nil || ins.Locked || ins.OperationID != "" || ins.MigrationID != "" ||
		ins.VM != instances.VMActive && ins.VM != instances.VMPaused && ins.VM != instances.VMStopped ||
		isBound(c.before, ins) || jobIsBusy(c.before, ins) ||
		slices.ContainsFunc(groupsOf(c.before, ins), func(g string) bool { return c.moving[g] }) {
		return nil
	}
	for m := range instances.MigrationsOfInstance(c.before, ins.ID) {
		if c.now.Sub(m.UpdatedAt) < c.Cooldown {
			return nil
		}
		break
	}
	claim := instances.GetClaim(c.before, ins.ID, ins.HostID)
	if claim == nil {
		return nil
	}
	return &mover{ins, kindOf(ins), c.idle[ins.HostID], claim.Resources}
}

// isBound reports whether the user or the hardware of an instance wants it where it is.
func isBound(r state.Reader, ins *instances.Instance) bool {
	var hints map[string]json.RawMessage
	_ = json.Unmarshal(ins.SchedulerHints, &hints) // most instances have none
	for _, name := range []string{"same_host", "different_host", "build_near_host_ip", "query"} {
		if hints[name] != nil {
			return true
		}
	}
	g := instances.GetServerGroup(r, ins.ServerGroupID)
	return ins.RequestedHost != "" || strings.EqualFold(ins.Flavor.ExtraSpecs[specRebalance], "false") ||
		g != nil && (g.Policy == instances.PolicyAffinity || g.Policy == instances.PolicySoftAffinity) ||
		commands.CheckMemoryCanMove(r, ins, "") != nil
}

// jobIsBusy reports whether the job of an instance is being deployed, or has work for the instance.
func jobIsBusy(r state.Reader, ins *instances.Instance) bool {
	slot := jobs.SlotOf(r, ins.ID)
	return slot != nil && (slot.Task != jobs.NoTask || ins.VM == instances.VMStopped ||
		jobs.CurrentDeployment(r, jobs.Get(r, slot.Key)).Active())
}

// groupsOf returns keys for the server group of an instance and for its group in a job, as far as those have
// rules about the hosts of their members.
func groupsOf(r state.Reader, ins *instances.Instance) (keys []string) {
	if ins.ServerGroupID != "" {
		keys = append(keys, string(ins.ServerGroupID))
	}
	if slot := jobs.SlotOf(r, ins.ID); slot != nil && len(slot.Spec(r).Placement.Spreads) > 0 {
		keys = append(keys, groupKey(slot))
	}
	return keys
}

func groupKey(slot *jobs.Slot) string {
	return fmt.Sprintf("%s/%s/%d/%s", slot.ProjectID, slot.Job, slot.Run, slot.Group)
}
