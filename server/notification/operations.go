package notification

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// operationEvents lists the notifications of one kind of operation. Kinds without an entry send
// none, for example password changes, as in Nova.
type operationEvents struct {
	kind instances.OperationKind
	// begun is sent when the operation starts, done when it succeeds, failed when it is abandoned.
	// They are empty where Nova has no such phase.
	begun, done, failed []eventSpec
	// placed operations start when they get a host, and start again with each further host.
	placed bool
	// unplaced is sent instead of failed if the scheduler found no host.
	unplaced []eventSpec
	// steps are notifications of single steps, in the order in which the steps run.
	steps []stepEvents
	// undoing is sent when the steps begin to be undone, undone when that has ended.
	undoing, undone []eventSpec
	// signals are sent when a user aborts a running migration or forces its completion.
	signals map[instances.MigrationSignal][]eventSpec
}

// stepEvents are sent when an operation enters and leaves a step. The step can also be an undo
// step.
type stepEvents struct {
	step          instances.StepName
	entered, left []eventSpec
}

// eventSpec describes one notification of an operation.
type eventSpec struct {
	event  string
	by     string // binary in the publisher id
	as     payloadBuilder
	before bool // payload shows the instance before the change
	always bool // sent also for operations that finish at once, without a host
	on     side // publishing host, for operations with two hosts
}

// side selects one of the operation's hosts.
type side uint8

const (
	onCurrent side = iota // the host of the current step
	onSource
	onDest
)

// hostOf returns the host of op on this side.
func (s side) hostOf(op *instances.Operation) structs.HostID {
	switch s {
	case onSource:
		return op.SourceID
	case onDest:
		return op.DestID
	}
	return op.HostID
}

// payloadBuilder builds the payload for an instance during an operation. fault is nil except for
// failures.
type payloadBuilder func(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any

// phases returns the start and end notifications of an action on a host.
func phases(kind instances.OperationKind, action string, as payloadBuilder) operationEvents {
	return operationEvents{kind: kind, begun: []eventSpec{start(action, as)}, done: []eventSpec{end(action, as)}}
}

// phasesWithError is phases with an error notification, which only some of Nova's actions have.
func phasesWithError(kind instances.OperationKind, action string, as payloadBuilder) operationEvents {
	spec := phases(kind, action, as)
	spec.failed = []eventSpec{failure(action, as)}
	return spec
}

func start(action string, as payloadBuilder) eventSpec {
	return eventSpec{event: action + ".start", by: binaryCompute, as: as}
}
func end(action string, as payloadBuilder) eventSpec {
	return eventSpec{event: action + ".end", by: binaryCompute, as: as}
}
func failure(action string, as payloadBuilder) eventSpec {
	return eventSpec{event: action + ".error", by: binaryCompute, as: as}
}

// single returns a notification without start and end.
func single(name, by string, as payloadBuilder) []eventSpec {
	return []eventSpec{{event: name, by: by, as: as, always: true}}
}

// noValidHost returns the conductor's notification that no host was found.
func noValidHost(name string) []eventSpec {
	return []eventSpec{{event: name, by: binaryConductor, as: computeTaskPayload}}
}

func beforeChange(t eventSpec) eventSpec { t.before = true; return t }
func always(t eventSpec) eventSpec       { t.always = true; return t }

func source(t eventSpec) eventSpec { t.on = onSource; return t }
func dest(t eventSpec) eventSpec   { t.on = onDest; return t }

// resizeEvents returns the notifications of a resize or a cold migration.
func resizeEvents(kind instances.OperationKind) operationEvents {
	return operationEvents{kind: kind,
		begun: []eventSpec{exists(), start("instance.resize_prep", resizePrepPayload)},
		steps: []stepEvents{
			{step: instances.StepPlace, left: []eventSpec{
				beforeChange(dest(end("instance.resize_prep", resizePrepPayload)))}},
			{step: instances.StepPowerOff, entered: []eventSpec{start("instance.resize", actionPayload)}},
			{step: instances.StepExport, left: []eventSpec{source(end("instance.resize", actionPayload))}},
			{step: instances.StepBoot, entered: []eventSpec{start("instance.resize_finish", actionPayload)}},
		},
		done:     []eventSpec{end("instance.resize_finish", actionPayload)},
		failed:   []eventSpec{failure("instance.resize", actionPayload)},
		unplaced: noValidHost("compute_task.migrate_server.error")}
}

// operationSpecs lists Nova's notifications of instance operations. Add an entry for each new kind
// of operation.
var operationSpecs = []operationEvents{
	{kind: instances.OpBuild, placed: true,
		begun: []eventSpec{{event: "scheduler.select_destinations.end", by: binaryScheduler, as: requestSpecPayload},
			start("instance.create", createPayload)},
		done:     []eventSpec{end("instance.create", createPayload)},
		failed:   []eventSpec{failure("instance.create", createPayload)},
		unplaced: noValidHost("compute_task.build_instances.error")},
	{kind: instances.OpDelete,
		begun: []eventSpec{always(start("instance.delete", actionPayload)), start("instance.shutdown", actionPayload)},
		done: []eventSpec{beforeChange(end("instance.shutdown", actionPayload)),
			always(end("instance.delete", actionPayload))}},
	phases(instances.OpSoftDelete, "instance.soft_delete", actionPayload),
	phases(instances.OpRestore, "instance.restore", actionPayload),
	{kind: instances.OpRebuild,
		begun: []eventSpec{{event: "instance.rebuild_scheduled", by: binaryConductor, as: rebuildPayload}, exists(),
			start("instance.rebuild", rebuildPayload)},
		done:   []eventSpec{end("instance.rebuild", rebuildPayload)},
		failed: []eventSpec{failure("instance.rebuild", rebuildPayload)}},

	phases(instances.OpStart, "instance.power_on", actionPayload),
	phases(instances.OpStop, "instance.power_off", actionPayload),
	phasesWithError(instances.OpSoftReboot, "instance.reboot", actionPayload),
	phasesWithError(instances.OpHardReboot, "instance.reboot", actionPayload),
	phases(instances.OpPause, "instance.pause", actionPayload),
	phases(instances.OpUnpause, "instance.unpause", actionPayload),
	phases(instances.OpSuspend, "instance.suspend", actionPayload),
	phases(instances.OpResume, "instance.resume", actionPayload),

	phases(instances.OpRescue, "instance.rescue", rescuePayload),
	phases(instances.OpUnrescue, "instance.unrescue", actionPayload),
	phases(instances.OpCrashDump, "instance.trigger_crash_dump", actionPayload),
	phasesWithError(instances.OpAttachInterface, "instance.interface_attach", actionPayload),
	phases(instances.OpDetachInterface, "instance.interface_detach", actionPayload),
	phasesWithError(instances.OpAttachVolume, "instance.volume_attach", volumePayload),
	phases(instances.OpDetachVolume, "instance.volume_detach", volumePayload),
	phasesWithError(instances.OpSwapVolume, "instance.volume_swap", swapPayload),
	// The snapshot of an instance that boots from a volume finishes at once.
	{kind: instances.OpSnapshot, begun: []eventSpec{always(start("instance.snapshot", snapshotPayload))},
		done: []eventSpec{always(end("instance.snapshot", snapshotPayload))}},
	phases(instances.OpBackup, "instance.snapshot", snapshotPayload),

	phases(instances.OpShelve, "instance.shelve", actionPayload),
	phases(instances.OpShelveOffload, "instance.shelve_offload", actionPayload),
	phases(instances.OpUnshelveHere, "instance.unshelve", actionPayload),
	{kind: instances.OpUnshelve, placed: true, begun: []eventSpec{start("instance.unshelve", actionPayload)},
		done: []eventSpec{
			end("instance.unshelve", actionPayload)}},

	{kind: instances.OpLock, done: single("instance.lock", binaryAPI, actionPayload)},
	{kind: instances.OpUnlock, done: single("instance.unlock", binaryAPI, actionPayload)},

	resizeEvents(instances.OpResize),
	resizeEvents(instances.OpMigrate),
	phases(instances.OpConfirmResize, "instance.resize_confirm", actionPayload),
	phases(instances.OpRevertResize, "instance.resize_revert", actionPayload),
	{kind: instances.OpEvacuate,
		begun: append(single("instance.evacuate", binaryAPI, actionPayload),
			eventSpec{event: "instance.rebuild_scheduled", by: binaryConductor, as: rebuildPayload}, exists(),
			start("instance.rebuild", rebuildPayload)),
		done:     []eventSpec{end("instance.rebuild", rebuildPayload)},
		failed:   []eventSpec{failure("instance.rebuild", rebuildPayload)},
		unplaced: noValidHost("compute_task.rebuild_server.error")},
	{kind: instances.OpLiveMigrate,
		steps: []stepEvents{
			{step: instances.StepPrepare, entered: []eventSpec{start("instance.live_migration_pre", actionPayload)},
				left: []eventSpec{dest(end("instance.live_migration_pre", actionPayload))}},
			{step: instances.StepMigrate, left: []eventSpec{
				source(start("instance.live_migration_post", actionPayload)),
				dest(start("instance.live_migration_post_dest", actionPayload))}},
			{step: instances.StepRollback, entered: []eventSpec{
				start("instance.live_migration_rollback_dest", actionPayload)},
				left: []eventSpec{beforeChange(dest(end("instance.live_migration_rollback_dest", actionPayload)))}},
		},
		done: []eventSpec{dest(end("instance.live_migration_post_dest", actionPayload)),
			beforeChange(source(end("instance.live_migration_post", actionPayload)))},
		undoing: []eventSpec{source(start("instance.live_migration_rollback", actionPayload))},
		undone:  []eventSpec{source(end("instance.live_migration_rollback", actionPayload))},
		signals: map[instances.MigrationSignal][]eventSpec{
			instances.SignalAbort: {source(start("instance.live_migration_abort", actionPayload)),
				source(end("instance.live_migration_abort", actionPayload))},
			instances.SignalForceComplete: {source(start("instance.live_migration_force_complete", actionPayload)),
				source(end("instance.live_migration_force_complete", actionPayload))}}},
}

// specByKind indexes operationSpecs.
var specByKind = func() map[instances.OperationKind]*operationEvents {
	m := map[instances.OperationKind]*operationEvents{}
	for i := range operationSpecs {
		m[operationSpecs[i].kind] = &operationSpecs[i]
	}
	return m
}()

func operationChanged(c *translation, e *event.Event) {
	op, ok := e.Entity.(*instances.Operation)
	if !ok || e.Deleted {
		return
	}
	before, _ := e.Before.(*instances.Operation)
	c.emitProgress(op, before)
	c.emitFailedAttempts(op, before)
}

// emitFailedAttempts sends compute.exception for each new failed attempt on a host. Nova's compute
// service does so whenever one of its methods raises an exception.
func (c *translation) emitFailedAttempts(op, before *instances.Operation) {
	known := 0
	if before != nil {
		known = len(before.History)
	}
	for i := known; i < len(op.History); i++ {
		if r := op.History[i]; r.Error != "" && r.HostID != "" {
			c.emit(draft{event: "compute.exception", publisher: publisher(binaryCompute, c.hostName(r.HostID)),
				payload: attemptFault(op, i), when: op.UpdatedAt, failed: true,
				subject: strconv.Itoa(i)})
		}
	}
}

// emitProgress compares the operation before and after the change and sends the notifications of
// the phases between them.
func (c *translation) emitProgress(op, before *instances.Operation) {
	spec := specByKind[op.Kind]
	if spec == nil || before != nil && before.Status.Final() {
		return
	}
	atOnce := op.Kind == instances.OpDelete && c.isDown(op.HostID)
	switch {
	case before == nil && (op.Status.Final() || atOnce):
		c.emitSkippedStart(op, spec.begun)
		if op.Status == instances.OpSucceeded {
			c.emitOperationEvents(op, spec.done, nil, true)
		}
	case before == nil:
		c.emitSchedulingStart(op)
		if !spec.placed {
			c.emitOperationEvents(op, spec.begun, nil, false)
		}
	case op.Status == instances.OpSucceeded:
		c.emitStepChange(op, before, spec)
		c.emitOperationEvents(op, spec.done, nil, atOnce)
	case op.Status == instances.OpFailed && spec.unplaced != nil &&
		(op.ErrorKind == structs.KindNoCapacity || before.HostID == ""):
		c.emitOperationEvents(op, spec.unplaced, operationFault(op), false)
	case op.Status == instances.OpFailed:
		c.emitStepChange(op, before, spec)
		if before.Status == instances.OpUndoing {
			c.emitOperationEvents(op, spec.undone, nil, false)
		}
		c.emitOperationEvents(op, spec.failed, operationFault(op), false)
	case spec.placed && before.HostID == "" && op.HostID != "":
		c.emitOperationEvents(op, spec.begun, nil, false)
	case spec.placed && before.HostID != "" && op.HostID == "": // the host failed, the scheduler picks another one
		left := *op
		left.HostID = before.HostID
		c.emitOperationEvents(&left, spec.failed, operationFault(op), false)
		c.emitSchedulingStart(op)
	case op.Signal != before.Signal:
		c.emitOperationEvents(op, spec.signals[op.Signal], nil, false)
		if op.Status != before.Status { // a cancellation begins the undo in the same commit
			c.emitStepChange(op, before, spec)
		}
	case op.Step != before.Step || op.Status != before.Status:
		c.emitStepChange(op, before, spec)
	}
}

// emitStepChange sends the notifications of the steps that were left and entered. A failed step
// sends no "left" event: the error notification that follows covers it.
func (c *translation) emitStepChange(op, before *instances.Operation, spec *operationEvents) {
	undoes := op.Status == instances.OpUndoing && before.Status != instances.OpUndoing
	failed := undoes || op.Status == instances.OpFailed && before.Status != instances.OpUndoing
	for _, s := range spec.steps {
		if s.step == before.Step && !failed {
			c.emitOperationEvents(op, s.left, nil, false)
		}
	}
	if undoes {
		c.emitOperationEvents(op, spec.undoing, nil, false)
	}
	for _, s := range spec.steps {
		if s.step == op.Step && !op.Status.Final() {
			c.emitOperationEvents(op, s.entered, nil, false)
		}
	}
}

// isDown reports whether the host is down, so that no client executes the operation's steps there.
func (c *translation) isDown(id structs.HostID) bool {
	h := c.host(id)
	return h != nil && h.Status == instances.HostDown
}

// emitSkippedStart sends the start notifications of an operation that started and finished in one
// commit. The payload shows the instance before the commit, with the task state of the operation's
// first step.
func (c *translation) emitSkippedStart(op *instances.Operation, events []eventSpec) {
	was, _ := c.instance(op.InstanceID)
	steps := operation.Steps(op.Kind)
	if was == nil || len(steps) == 0 {
		return
	}
	ins := was.Copy()
	ins.Task = steps[0].Task
	for _, t := range events {
		if t.always {
			c.emitOperationEvent(op, t, binaryAPI, ins, nil)
		}
	}
}

// emitSchedulingStart announces that the scheduler looks for a host. Nova does so for builds only.
func (c *translation) emitSchedulingStart(op *instances.Operation) {
	if op.Kind == instances.OpBuild {
		c.emitOperationEvents(op, []eventSpec{{event: "scheduler.select_destinations.start", by: binaryScheduler,
			as: requestSpecPayload}}, nil, false)
	}
}

// emitOperationEvents sends events for the operation's instance, if the instance still exists. With
// atOnce, only events that are marked always are sent, and the API is their publisher.
func (c *translation) emitOperationEvents(op *instances.Operation, events []eventSpec, fault map[string]any,
	atOnce bool) {
	was, is := c.instance(op.InstanceID)
	if is == nil {
		return
	}
	for _, t := range events {
		ins, by := is, t.by
		if t.before {
			ins = was
		}
		if atOnce {
			by = binaryAPI
		}
		if !atOnce || t.always {
			c.emitOperationEvent(op, t, by, ins, fault)
		}
	}
}

func (c *translation) emitOperationEvent(op *instances.Operation, t eventSpec, by string, ins *instances.Instance,
	fault map[string]any) {
	host := ""
	if by == binaryCompute {
		host = cmp.Or(c.hostName(t.on.hostOf(op)), ins.Host)
	}
	failed := strings.HasSuffix(t.event, ".error")
	if !failed {
		fault = nil
	}
	c.emit(draft{event: t.event, publisher: publisher(by, host), payload: t.as(c, ins, op, fault), when: op.UpdatedAt,
		project: ins.ProjectID, user: ins.UserID, failed: failed})
}
