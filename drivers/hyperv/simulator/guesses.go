package simulator

import "github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"

// No reference settles these answers of Hyper-V. Correct them when the probe finds one wrong.
const (
	guessBadSettings    = codeInvalidParameter // an unknown property, or settings of another class
	guessFixedSetting   = codeInvalidParameter // a change of the generation or a data root
	guessDriveNotEmpty  = codeInvalidState     // removal of a drive that has a disk
	guessDynamicMemory  = codeInvalidParameter // with virtual NUMA or nested virtualization
	guessBadPipe        = codeInvalidParameter // a serial connection that is not a named pipe
	guessSavedHardware  = codeInvalidState     // a change of a saved VM's devices
	guessFailedJob      = codeFailed           // ErrorCode of any failed job, also for lack of memory
	guessIdleRequest    = 12                   // RequestedState while no change is in progress
	guessGoneReference  = wmi.NotFound         // an argument that names a removed object
	guessNotADisk       = wmi.Code(0xC03A0005) // a file that is neither VHD nor VHDX
	guessDriveSuffix    = `\D`                 // of a drive's InstanceID, after its slot
	guessDiskSuffix     = `\L`                 // of the InstanceID of the disk in it
	guessResetPaused    = true                 // a paused VM can be reset, and then runs
	guessStopStarting   = true                 // a starting VM can be turned off
	guessUniqueWeights  = true                 // the extended ACLs of a port need different weights
	guessSingleFeature  = true                 // a port has at most one feature of each other class
	guessReadParents    = true                 // the parent of a running VM's disk can be converted
	guessRepeatPrompt   = true                 // a reader that connects after the boot gets a prompt
	guessPlannedSurvive = true                 // planned VMs survive a power cut
	guessJobsVanish     = true                 // a restart of vmms removes some jobs and fails the others
	guessPathSeparator  = "-"                  // in the name of a disk's counters
	guessAdapterCounter = "%s_%s_%s--%s"       // VM, adapter, and the GUIDs of both
	guessTotalCounter   = "_Total"             // the sum of all processors
	guessCounterUnit    = 100                  // nanoseconds
)
