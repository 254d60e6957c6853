// Package oldfault puts faults back that Kilonova once had, so that a test can show that the simulator
// finds them. Without the build tag oldfaults, On is false and the compiler removes the faulty code.
package oldfault

// Fault names an old fault.
type Fault string

// The faults that can be put back.
const (
	NoSelfFencing    Fault = "no-self-fencing"    // guests outlive the lease of their host
	EmptyDiskVotes   Fault = "empty-disk-votes"   // a server votes after it has lost its log
	StaleLeaderReads Fault = "stale-leader-reads" // earlier heartbeats count as a proof of leadership
	NewerGuestsLose  Fault = "newer-guests-lose"  // a restore destroys the guests that moved since the backup
	RepeatedWrites   Fault = "repeated-writes"    // every write with an unknown result is proposed again
	GroupsMissMoves  Fault = "groups-miss-moves"  // a member of a server group counts on one host while it moves
	DestroysFirst    Fault = "destroys-first"     // a job stops or deletes a guest without trying its successor
	RevertErases     Fault = "revert-erases"      // a revert replaces an instance whose disk has grown
	TrustsAnyClock   Fault = "trusts-any-clock"   // deletions and schedules follow a clock that is wrong
	EvacuationErases Fault = "evacuation-erases"  // a returning host destroys the disks of evacuated instances
	RepairErases     Fault = "repair-erases"      // a job deletes the disks of an instance that it replaces
)
