// Package job is the job service. It checks and stores what users submit, and as a duty of the leader
// it creates, changes, repairs and deletes the instances of jobs through the other services.
//
// A file goes through parse, resolve and survey into a version. The keeper gives each job turns. In a
// turn, a view decides without side effects: a situation about each slot, and a rollout about each group
// of a service. Then the keeper takes the actions, and records the outcomes.
//
// # Words
//
//	slot       the place of one instance in a group; it keeps its ports and volumes when the instance is replaced
//	program    the command, variables and files of a group
//	runner     the script in a guest that applies its program (nomadlike/guestdata/runner.sh)
//	keeper     the reconciler of all jobs
//	turn       one pass of the keeper over one job
//	view       a job as one state has it
//	situation  a slot with its instance and its wanted version
//	step       the decision about a slot: its next status, and at most one action
//	survey     the changes that bring the slots of a group to a version, for plans and checks
//	rollout    the update of one group; in multiregion*.go, that of one job across regions
//	order      a user's command to a deployment; in package compute, a create in another region
//	wish       a user's request for one slot, such as a restart
//	errand     the change that carries out a wish
//	aside      of an action: the slot stays in service if it is refused
//	rationed   of a repair: a group has only a few at a time
//	judge      to derive the state of a running guest from its checks
//	mend       to repair an unhealthy slot after a delay
//	refusal    an error about the request, which structs.Transient would not repeat
//
// New names take the usual terms: reconciler, pass, request, rate limit, repair.
//
// # States of a slot
//
// Each turn derives the state anew from the instance. The usual course is:
//
//	pending ──► starting ──► available ──► unhealthy
//	   ▲           ▲             │             │
//	   │           │ in place    │ update      │ repair
//	   │           │             ▼             │
//	   └───────────┴───────── changing ◄───────┘
//	     replaced
//
// From any of these a slot can become blocked (an action was refused), held (only a person can continue it), lost
// (its host is down) or stopped. It returns when the cause has ended. A slot of a run ends as complete or failed.
package job
