package problem

import (
	"cmp"
	"math"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func ofInstances(rd state.Reader, _ structs.Time) (all []problem) {
	for ins := range instances.InstancesInState(rd, instances.VMError, "", math.MaxInt64) {
		fault := cmp.Or(ins.Fault, &instances.Fault{})
		all = append(all, problem{key: key{instanceError, ins.ProjectID, string(ins.ID)}, since: fault.At,
			what: because("Instance "+ins.Name+" is in error", fault.For(false)),
			next: command("instance status", string(ins.ID))})
	}
	return all
}

// ofPauses finds the instances that wait for a disk. Hosts report that only in words.
func ofPauses(rd state.Reader, _ structs.Time) (all []problem) {
	for ins := range instances.InstancesInState(rd, instances.VMPaused, "", math.MaxInt64) {
		if strings.Contains(ins.PowerReason, "I/O error of its disk") {
			all = append(all, problem{key: key{instancePaused, ins.ProjectID, string(ins.ID)},
				what: "Instance " + ins.Name + " is paused, because the storage of a disk is full or does not answer. " +
					"It resumes by itself when it can write again",
				next: command("instance status", string(ins.ID))})
		}
	}
	return all
}

// ofCrashes finds the instances that are off without a request or a shutdown. ofSlots reports those of jobs.
func ofCrashes(rd state.Reader, _ structs.Time) (all []problem) {
	for ins := range instances.InstancesInState(rd, instances.VMStopped, "", math.MaxInt64) {
		id := string(ins.ID)
		p := problem{key: key{instanceCrashed, ins.ProjectID, id}}
		switch {
		case jobs.SlotOf(rd, ins.ID) != nil:
			continue
		case ins.Power == instances.PowerCrashed:
			p.what = "Instance " + ins.Name + " has crashed"
		case ins.Power == instances.PowerNoState && ins.PowerReason != "":
			p.what = "The guest of instance " + ins.Name + " is gone from its host"
		default:
			continue
		}
		p.next = command("instance status", id)
		all = append(all, p)
	}
	return all
}
