package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// volumeStates allow the attachment and detachment of volumes. An offloaded instance needs no
// operation for that.
var volumeStates = from(instances.VMActive, instances.VMPaused, instances.VMStopped, instances.VMResized,
	instances.VMSoftDeleted, instances.VMShelved, instances.VMShelvedOffloaded)

// deviceTables are how running instances get and lose devices.
var deviceTables = []Table{
	{
		Kind: instances.OpAttachInterface, Action: "attach_interface", Event: "compute_attach_interface",
		ConnectsPort: true,
		Allow: Allow{VM: []instances.VMState{instances.VMActive, instances.VMPaused, instances.VMStopped},
			Launched: true},
		Steps: []Step{{Name: instances.StepPlug, On: OnHost, Undo: instances.StepUnplug, Deadline: time.Minute,
			Retries: 1, Backoff: time.Second, Needs: "AttachInterface"}},
		Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpDetachInterface, Action: "detach_interface", Event: "compute_detach_interface",
		ReleasesPort: true,
		Allow: Allow{VM: []instances.VMState{instances.VMActive, instances.VMPaused, instances.VMStopped},
			Launched: true},
		Steps: []Step{{Name: instances.StepUnplug, On: OnHost, Deadline: time.Minute, Retries: 3,
			Backoff: 2 * time.Second, Needs: "DetachInterface"}},
		Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpAttachVolume, Action: "attach_volume", Event: "compute_attach_volume",
		ChangesDisk: true, Allow: volumeStates,
		Steps: []Step{{Name: instances.StepAttach, On: OnHost, Undo: instances.StepDetach, Deadline: 2 * time.Minute,
			Retries: 1, Backoff: time.Second, Needs: "AttachVolume"}},
		Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpDetachVolume, Action: "detach_volume", Event: "compute_detach_volume",
		ChangesDisk: true, Allow: volumeStates,
		Steps: []Step{{Name: instances.StepDetach, On: OnHost, Deadline: 3 * time.Minute, Retries: 2,
			Backoff: 2 * time.Second, Needs: "DetachVolume"}},
		Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpExtendVolume, Action: "extend_volume", Event: "compute_extend_volume",
		Allow: from(instances.VMActive, instances.VMPaused, instances.VMResized, instances.VMStopped),
		Steps: []Step{{Name: instances.StepExtend, On: OnHost, Deadline: 2 * time.Minute, Retries: 3,
			Backoff: 2 * time.Second, Needs: "ExtendVolume"}},
		Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpSwapVolume, Action: "swap_volume", Event: "compute_swap_volume", ChangesDisk: true,
		// The API allows fewer states. A swap without a result begins again in any that can follow them.
		Allow: from(instances.VMActive, instances.VMPaused, instances.VMResized, instances.VMStopped,
			instances.VMError),
		// The copy goes on from one attempt to the next, so it may take six hours.
		Steps: []Step{{Name: instances.StepSwap, On: OnHost, Undo: instances.StepUnswap, Deadline: time.Hour,
			Retries: 5, Backoff: 5 * time.Second, Needs: "SwapVolume"}},
		Done: unchanged, Breaks: never,
	},
}
