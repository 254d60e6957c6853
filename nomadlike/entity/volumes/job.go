package volumes

import (
	"math"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// JobKind says what a job does. Its value completes "cannot ...".
type JobKind string

// Kinds of jobs.
const (
	JobCreate         JobKind = "create volume"
	JobDelete         JobKind = "delete volume"
	JobGrow           JobKind = "extend volume"
	JobSnapshot       JobKind = "create snapshot"
	JobDeleteSnapshot JobKind = "delete snapshot"
	JobRevert         JobKind = "revert volume"
	JobReimage        JobKind = "copy image to volume"
	JobUpload         JobKind = "copy volume to image"
	JobBackup         JobKind = "create backup"
	JobRestore        JobKind = "restore backup"
	JobMeasure        JobKind = "measure volume"
	JobHeldSnapshot   JobKind = "create group snapshot"
	JobManage         JobKind = "manage volume"
	JobUnmanage       JobKind = "unmanage volume"
	JobManageSnapshot JobKind = "manage snapshot"
	JobMove           JobKind = "migrate volume" // only of a Move
	JobSave           JobKind = "save volume to a backup target"

	// Assignments have these in place of JobRestore and JobCreate if the backup is an increment, so that
	// older hosts refuse them.
	JobRestoreChain    JobKind = "restore incremental backup"
	JobCreateFromChain JobKind = "create volume from incremental backup"
	// JobCreateFromSaved replaces a JobCreate with Saved for the same reason.
	JobCreateFromSaved JobKind = "create volume from a backup target"

	// These are actions of messages only.
	ActionAttach JobKind = "attach volume"
	ActionDetach JobKind = "detach volume"
	ActionVerify JobKind = "verify volume"
)

// Job is work on the data of a volume. The host of the volume's engine executes it, and repeats it
// after a crash.
type Job struct {
	Number    uint64  `codec:"n"` // unique for the volume
	Kind      JobKind `codec:"k"`
	RequestID string  `codec:"r,omitempty"`
	SizeGiB   int64   `codec:"sz,omitempty"` // that JobGrow gives the volume
	// SourceID is the volume from which JobCreate copies. SnapshotID is then a snapshot of that one.
	SourceID   structs.VolumeID   `codec:"src,omitempty"`
	SnapshotID structs.SnapshotID `codec:"s,omitempty"`
	// ImageID is the image that the job reads or writes. With BackupID it has the backup's data.
	ImageID  structs.ImageID  `codec:"i,omitempty"`
	BackupID structs.BackupID `codec:"b,omitempty"`
	// Saved is the disk in a backup target that JobSave writes, or that JobCreate reads.
	Saved *SavedDisk `codec:"svd,omitempty"`
	Hints *Hints     `codec:"h,omitempty"` // of JobCreate
	Zone  string     `codec:"z,omitempty"` // that the user of JobCreate asked for
	// Failed are the hosts on which JobCreate has failed.
	Failed []structs.HostID `codec:"f,omitempty"`
	// HeldFor is an instance whose guest must freeze its file systems before the job begins.
	HeldFor structs.InstanceID `codec:"held,omitempty"`
	// Reference is the name of the data that JobManage or JobManageSnapshot takes over.
	Reference string `codec:"ref,omitempty"`
	// Phase is set for the jobs of a group that wait for each other. Holders take part in it, and Reported
	// have done so.
	Phase    Phase            `codec:"ph,omitempty"`
	Holders  []structs.HostID `codec:"hh,omitempty"`
	Reported []structs.HostID `codec:"hr,omitempty"`
}

// Writes reports whether the job replaces the data of the volume, so that no guest may start with
// it.
func (j *Job) Writes() bool {
	return j.Kind == JobCreate || j.Kind == JobReimage || j.Kind == JobRestore || j.Kind == JobRevert ||
		j.Kind == JobManage || j.Kind == JobRestoreChain || j.Kind == JobCreateFromChain ||
		j.Kind == JobCreateFromSaved
}

// Copies reports whether the job moves all data of the volume.
func (j *Job) Copies() bool {
	return j.ImageID != "" || j.SourceID != "" || j.Kind == JobManage || j.Kind == JobUnmanage || j.Kind == JobMove ||
		j.Saved != nil
}

// Outcome is how a job has ended.
type Outcome struct {
	VolumeID structs.VolumeID `codec:"v"`
	Job      uint64           `codec:"j"` // 0 reports on a copy, or the removal of a remnant
	Verified bool             `codec:"vf,omitempty"`
	// Missing says that the host lacks its copy, although that counts as in sync.
	Missing bool `codec:"miss,omitempty"`
	// Generation is that of the removed remnant, of the verified copy, or of the layout with the missing
	// one.
	Generation uint64         `codec:"g,omitempty"`
	SizeGiB    int64          `codec:"sz,omitempty"` // that JobMeasure has found
	Error      *structs.Error `codec:"e,omitempty"`
	Store      string         `codec:"st,omitempty"` // of the removed remnant; "" in old log entries
	// Phase, if set, is the part of the job that has ended.
	Phase Phase `codec:"ph,omitempty"`
}

// ending says what the end of a job makes of its volume.
type ending struct {
	// during is the volume's status while the job runs; "" if the job does not change it.
	during Status
	// failed is the status after a failure. With "", and after a success, the attachments decide.
	failed Status
	// apply changes the other records; it may be nil. err is nil after a success.
	apply func(tx *state.Txn, v *Volume, j *Job, err *structs.Error, now structs.Time)
}

var endings = map[JobKind]ending{
	JobCreate:         {during: Creating, failed: Error, apply: created},
	JobGrow:           {during: Extending, apply: grown},
	JobSnapshot:       {apply: snapshotTaken},
	JobHeldSnapshot:   {apply: snapshotTaken},
	JobManage:         {during: Creating, failed: ErrorManaging, apply: created},
	JobUnmanage:       {during: Unmanaging, failed: Error, apply: unmanaged},
	JobManageSnapshot: {apply: snapshotTaken},
	JobDeleteSnapshot: {apply: snapshotDeleted},
	JobRevert:         {during: Reverting, failed: Error, apply: reverted},
	JobReimage:        {during: Downloading, failed: Error, apply: reimaged},
	JobUpload:         {during: Uploading, apply: uploaded},
	JobBackup:         {during: BackingUp, apply: backedUp},
	JobRestore:        {during: RestoringBackup, failed: ErrorRestoring, apply: restored},
	JobMeasure:        {apply: measured},
	JobSave:           {apply: saved},
}

// maxPlacements limits on how many hosts the creation of a volume is tried.
const maxPlacements = 3

func (v *Volume) enqueue(j Job) {
	v.LastJob++
	j.Number = v.LastJob
	v.Jobs = append(v.Jobs, j)
}

// dispatch writes a copy of a volume, and ends the jobs that no host can execute.
func dispatch(tx *state.Txn, v *Volume, now structs.Time) {
	if len(v.Jobs) > 0 || v.Unmeasured || v.engineMayMove(tx) {
		route(tx, v, now)
	}
	checkMoveHosts(tx, v, now)
	v.measureIfNeeded(tx)
	for len(v.Jobs) > 0 && !v.awaitsInstance() && (v.Doubt != nil || !v.canWork(tx)) {
		if v.Jobs[0].Kind == JobDelete {
			removeVolume(tx, v.ID)
			return
		}
		failJob(tx, v, structs.Errorf(structs.KindUnavailable, "%s", v.outage()), now)
	}
	putVolume(tx, v, now)
	settleGroup(tx, v.GroupID, now)
}

// canWork reports whether the host of the volume's engine is up, and with a single copy also the host of that.
func (v *Volume) canWork(r state.Reader) bool {
	if len(v.Copies) == 1 && v.Engine != v.Copies[0].HostID && settings.Reached(r, fsm.FormatLocality) &&
		!v.Reachable(r) {
		return false
	}
	return reachable(r, v.Engine, v.Store)
}

// outage says why the data of a volume cannot be reached.
func (v *Volume) outage() string {
	if v.Shared != "" {
		return "no host reaches the store of the volume"
	}
	return "the host of the volume is down"
}

// awaitsInstance reports whether the volume is not placed because its instance is not yet.
func (v *Volume) awaitsInstance() bool { return v.Engine == "" && v.creating() }

// Report applies an outcome. It ignores one that is out of date or from the wrong host.
func Report(tx *state.Txn, host structs.HostID, o *Outcome, now structs.Time) {
	if o.Phase != "" {
		reportPhase(tx, host, o, now)
		return
	}
	if o.Job == 0 && !o.Verified && !o.Missing {
		if r := getRemnant(tx, host, o.VolumeID, o.Store); r != nil && r.Generation == o.Generation {
			deleteRemnant(tx, host, o.VolumeID, r.Store)
		}
		return
	}
	v, err := edit(tx, o.VolumeID)
	if err == nil && o.Verified {
		verify(tx, v, host, o.Generation, now)
		return
	}
	if err == nil && o.Missing {
		loseCopy(tx, v, host, o.Generation, now)
		return
	}
	if o.Error != nil { // without its Reason, so that a host cannot choose what users read
		o.Error = &structs.Error{Kind: o.Error.Kind, Message: o.Error.Message}
	}
	if err == nil && v.Move != nil && v.Move.Job.Number == o.Job && v.Move.worker() == host {
		moveJobEnded(tx, v, o.Error, now)
		dispatch(tx, v, now)
		return
	}
	if err != nil || v.Engine != host || len(v.Jobs) == 0 || v.Jobs[0].Number != o.Job {
		return
	}
	switch {
	case v.Jobs[0].Kind == JobDelete:
		removeVolume(tx, v.ID)
		if o.Error == nil && (v.CopyOn(host) != nil || v.Shared != "") { // otherwise the host goes on trying
			deleteRemnant(tx, host, v.ID, v.Store)
		}
		return
	case o.Error != nil && o.Error.Kind == structs.KindConflict && v.Shared != "" && len(v.Hosts) > 1:
		failJob(tx, v, publicError(structs.KindConflict, "its store cannot do that while instances on several hosts "+
			"have the volume"), now)
	case o.Error != nil && o.Error.Kind == structs.KindInvalid && v.Jobs[0].Kind == JobUnmanage:
		failJob(tx, v, publicError(structs.KindInvalid, "its unmanaged snapshots would be lost"), now)
	case o.Error != nil:
		failJob(tx, v, o.Error, now)
	default:
		if v.Jobs[0].Kind == JobMeasure {
			v.SizeGiB = max(v.SizeGiB, min(o.SizeGiB, math.MaxInt32))
		}
		endJob(tx, v, nil, now)
	}
	dispatch(tx, v, now)
}

// failJob ends the first job with an error, unless it is a creation that another host may do.
func failJob(tx *state.Txn, v *Volume, err *structs.Error, now structs.Time) {
	j := &v.Jobs[0]
	if j.Kind != JobCreate || err.Kind == structs.KindInvalid || len(j.Failed)+1 >= maxPlacements {
		endJob(tx, v, err, now)
		return
	}
	j.Failed = append(slices.Clip(j.Failed), v.Engine)
	if routeSource(tx, j, now); schedule(tx, v, "") != nil {
		endJob(tx, v, err, now)
		return
	}
	v.LastJob++
	j.Number = v.LastJob
}

// endJob removes the first job of a volume and applies its result. err is nil after a success.
func endJob(tx *state.Txn, v *Volume, err *structs.Error, now structs.Time) {
	j := v.Jobs[0]
	if v.Jobs = v.Jobs[1:]; len(v.Jobs) == 0 {
		v.Jobs = nil
	}
	e := endings[j.Kind]
	if e.during != "" && v.Status == e.during { // an administrator may have reset the status
		if v.Status = attachedStatus(tx, v.ID); err != nil && e.failed != "" {
			v.Status = e.failed
		}
	}
	if e.apply != nil {
		e.apply(tx, v, &j, err, now)
	}
	if err != nil && j.Kind != JobSave { // the record of the backup has the cause
		addMessage(tx, v, &j, err.Kind, publicCause(err), err.Message, now)
	}
}

func created(_ *state.Txn, v *Volume, _ *Job, err *structs.Error, _ structs.Time) {
	v.NoData = err != nil
}

func grown(tx *state.Txn, v *Volume, j *Job, err *structs.Error, _ structs.Time) {
	if err != nil {
		v.doubtSize(tx)
		return
	}
	v.SizeGiB = max(v.SizeGiB, j.SizeGiB) // a measurement may have come first
}

func reverted(tx *state.Txn, v *Volume, j *Job, err *structs.Error, now structs.Time) {
	switch {
	case err == nil || v.Status != Error || !settings.Reached(tx, fsm.FormatStores):
		v.RevertFailed = false
	case err.Kind == structs.KindInvalid && !v.RevertFailed: // the store has refused before it changed anything
		v.Status = attachedStatus(tx, v.ID)
	default:
		v.RevertFailed = true
	}
	setSnapshotStatus(tx, j.SnapshotID, Available, now)
}

func uploaded(tx *state.Txn, _ *Volume, j *Job, _ *structs.Error, _ structs.Time) {
	if img := images.GetImage(tx, j.ImageID); img != nil && !img.HasData() {
		images.DropImage(tx, img.ID)
	}
}
