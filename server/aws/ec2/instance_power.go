package ec2

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

type stateChange struct {
	ID       string        `xml:"instanceId"`
	Current  instanceState `xml:"currentState"`
	Previous instanceState `xml:"previousState"`
}

type stateChanges struct {
	Changes []stateChange `xml:"instancesSet>item"`
}

// changeStates calls change for each of the instances with its state.
func changeStates(c *call, ids []string, change func(*instances.Instance, instanceState) error) (out stateChanges,
	_ error) {
	all, err := vms.findAll(c, ids)
	if err != nil {
		return out, err
	}
	for _, ins := range all {
		before := stateOf(c, ins)
		if err := change(ins, before); instances.IsProtected(err) {
			return out, refuse("OperationNotPermitted", "%s: %v", vms.id(ins), err)
		} else if err != nil {
			return out, err
		}
		out.Changes = append(out.Changes, stateChange{vms.id(ins), stateOf(c, instances.GetInstance(c.state(), ins.ID)),
			before})
	}
	return out, nil
}

func wrongState(ins *instances.Instance, verb string) error {
	return refuse("IncorrectInstanceState", "The instance '%s' is not in a state from which it can be %s.", vms.id(ins),
		verb)
}

func terminateInstances(c *call, in *struct {
	InstanceID            []string `form:",required"`
	Force, SkipOsShutdown bool     // the guest is never asked
}) (stateChanges, error) {
	return changeStates(c, in.InstanceID, func(ins *instances.Instance, s instanceState) error {
		if s == stateTerminated || s == stateShuttingDown {
			return nil
		}
		// An instance that can be restored would keep its subnet and its groups from being deleted.
		owner := policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID}
		if c.Compute.ReclaimAfter > 0 && c.caller.Can(compute.RuleDelete, owner) &&
			c.caller.Can(compute.RuleForceDelete, owner) {
			return c.Compute.ForceDelete(c.ctx, c.caller, ins.ID)
		}
		return c.Compute.Delete(c.ctx, c.caller, ins.ID)
	})
}

func stopInstances(c *call, in *struct {
	InstanceID                []string `form:",required"`
	Force                     bool     // a guest that does not shut down is always powered off
	Hibernate, SkipOsShutdown bool     `only:"false"`
}) (stateChanges, error) {
	return changeStates(c, in.InstanceID, func(ins *instances.Instance, s instanceState) error {
		switch s {
		case stateStopped, stateStopping:
			return nil
		case stateRunning:
			return c.Compute.Stop(c.ctx, c.caller, ins.ID)
		}
		return wrongState(ins, "stopped")
	})
}

type instanceIDs struct {
	InstanceID []string `form:",required"`
}

func startInstances(c *call, in *instanceIDs) (stateChanges, error) {
	return changeStates(c, in.InstanceID, func(ins *instances.Instance, s instanceState) error {
		switch {
		case s == stateRunning || s == statePending:
			return nil
		case s != stateStopped:
			return wrongState(ins, "started")
		case resizing(c.state(), ins):
			if awaitResize(c, ins.ID) == nil {
				return aws.Errorf(http.StatusServiceUnavailable, "Unavailable",
					"The type of the instance '%s' is being changed. Try again.", vms.id(ins))
			}
			return structs.Changedf("The type of the instance has changed.")
		}
		switch ins.VM {
		case instances.VMPaused:
			return c.Compute.Unpause(c.ctx, c.caller, ins.ID)
		case instances.VMSuspended:
			return c.Compute.Resume(c.ctx, c.caller, ins.ID)
		case instances.VMShelved, instances.VMShelvedOffloaded:
			return c.Compute.Unshelve(c.ctx, c.caller, ins.ID, nil)
		case instances.VMError:
			return c.Compute.Reboot(c.ctx, c.caller, ins.ID, true)
		}
		return c.Compute.Start(c.ctx, c.caller, ins.ID)
	})
}

func rebootInstances(c *call, in *instanceIDs) (done, error) {
	_, err := changeStates(c, in.InstanceID, func(ins *instances.Instance, s instanceState) error {
		switch kind := operationOf(c.state(), ins); {
		case s == stateTerminated, kind == instances.OpSoftReboot, kind == instances.OpHardReboot:
			return nil
		case s != stateRunning:
			return wrongState(ins, "rebooted")
		}
		return c.Compute.Reboot(c.ctx, c.caller, ins.ID, false)
	})
	return result(err)
}

func init() {
	for _, a := range []*action{
		write("TerminateInstances", compute.RuleDelete, terminateInstances).
			differs("The guest is powered off without a shutdown. The instance cannot be restored, unless the policy " +
				"forbids a forced deletion."),
		write("StopInstances", compute.RuleStop, stopInstances),
		write("StartInstances", compute.RuleStart, startInstances),
		write("RebootInstances", compute.RuleReboot, rebootInstances),
	} {
		a.on(structs.KindConflict, "IncorrectInstanceState")
	}
}
