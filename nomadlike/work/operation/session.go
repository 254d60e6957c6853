package operation

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// sessionTables has the operations during which a host keeps the disks of a guest open for a user.
var sessionTables = []Table{
	{
		Kind: instances.OpExportDisks, Action: "exportDisks", Event: "compute_export_disks", Allow: imageStates,
		Steps: []Step{offer()}, Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpImportDisks, Action: "importDisks", Event: "compute_import_disks",
		Allow: Allow{VM: []instances.VMState{instances.VMStopped}, Launched: true, Incomplete: true},
		Steps: []Step{transfer(instances.StepReceive, instances.TaskNone)},
		Done: func(ins *instances.Instance, _ *instances.Operation, o instances.Outcome, _ structs.Time) {
			// Otherwise the import has only paused.
			if ins.Importing() && string(o.Data) == instances.ImportFinished {
				ins.Incomplete = nil
			}
		},
		Breaks: never,
	},
}

// offer returns the step of an export. It has one attempt, because another would show the disks at another moment.
func offer() Step {
	step := transfer(instances.StepOffer, instances.TaskNone)
	step.Retries = 0
	return step
}
