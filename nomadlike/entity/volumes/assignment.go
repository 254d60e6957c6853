package volumes

import (
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Assignment is what a host has to do for one volume in one store.
type Assignment struct {
	Layout
	// Others are the assignments for the volume in further stores of the host, during and after a move.
	Others []*Assignment `codec:"o,omitempty"`
	// Remove says that the host is no longer involved, and must remove what it has of the volume.
	Remove bool `codec:"rm,omitempty"`
	// Verify says that the layout may be wrong. The host must only report the generation of its copy.
	Verify bool `codec:"vf,omitempty"`
	// Writing says that a job is going to replace the volume's data. NoData says that its creation
	// has failed.
	Writing bool `codec:"w,omitempty"`
	NoData  bool `codec:"nd,omitempty"`
	// FinishedJob is the number up to which all jobs have ended.
	FinishedJob uint64 `codec:"fj,omitempty"`
	// Passphrase is sent to the hosts of guests, and to the engine's for a job that encrypts.
	Passphrase []byte `codec:"pw,omitempty"`
	// Borrower is the instance whose hypervisor may have the files of the volume.
	Borrower structs.InstanceID `codec:"bo,omitempty"`
	// Hold is a JobHeldSnapshot that another host executes, and for which this one must hold writes.
	Hold *Job `codec:"hold,omitempty"`

	// The other fields are sent only to the host of the job. Source and Image are nil if the job
	// needs none, or if it is gone.
	Job    *Job          `codec:"job,omitempty"`
	Source *Layout       `codec:"src,omitempty"`
	Image  *images.Image `codec:"img,omitempty"`
	// Increments are applied after Image, which is the full backup that they begin with.
	Increments []*images.Image `codec:"inc,omitempty"`
	Backup     *BackupWork     `codec:"b,omitempty"`
}

// AssignmentOf returns what a host has to do for a volume, or nil.
func AssignmentOf(r state.Reader, host structs.HostID, id structs.VolumeID) *Assignment {
	var all []*Assignment
	v := GetVolume(r, id)
	if v != nil && slices.Contains(v.Involved(), host) {
		all = append(all, v.assignment(r, host))
	}
	if v != nil && v.Move != nil && slices.Contains(v.Move.Target.Involved(), host) {
		all = append(all, v.targetAssignment(r, host))
	}
	for _, m := range volumeRemnants(r, host, id) {
		if !m.waits(r) {
			all = append(all, &Assignment{Layout: m.layout(), Remove: true})
		}
	}
	if len(all) == 0 {
		return nil
	} else if len(all) > 1 {
		all[0].Others = all[1:]
	}
	return all[0]
}

// targetAssignment returns what a host has to do for the target of the volume's move.
func (v *Volume) targetAssignment(r state.Reader, host structs.HostID) *Assignment {
	m := v.Move
	a := &Assignment{Layout: m.Target, Writing: m.Job.Kind == JobCreate}
	if m.worker() == host {
		if a.Job = &m.Job; !a.Writing {
			a.Source = &v.Layout
		}
	}
	if v.Encrypted && (m.Swap && host == m.HostID || a.Job != nil && a.Writing) {
		a.Passphrase = passphrase(r, v.ID)
	}
	return a
}

// assignment returns what a host has to do in the store that has the volume's data.
func (v *Volume) assignment(r state.Reader, host structs.HostID) *Assignment {
	if v.Doubt != nil {
		return &Assignment{Layout: v.Layout, Verify: true, NoData: v.Doubt.Refuted}
	}
	a := &Assignment{Layout: v.Layout, NoData: v.NoData, FinishedJob: v.finishedJob(), Borrower: v.borrower(r, host),
		Writing: slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.Writes() })}
	if v.Engine != host && len(v.Jobs) > 0 && v.Jobs[0].holds() && slices.Contains(v.Jobs[0].Holders, host) {
		a.Hold = &v.Jobs[0]
	}
	if v.Engine == host && len(v.Jobs) > 0 && v.Jobs[0].HeldFor == "" && v.Jobs[0].Phase != PhaseWait &&
		!v.Jobs[0].awaitsStaging(r) && !v.awaitsTakeOver(r) {
		a.Job = new(v.Jobs[0])
		a.addImages(r)
		if a.Job.Kind == JobCreate && a.Job.Saved != nil {
			a.Job.Kind = JobCreateFromSaved
		}
		if source := GetVolume(r, a.Job.SourceID); source != nil {
			a.Source = &source.Layout
		}
	}
	if v.Encrypted && (slices.Contains(v.Hosts, host) || a.Job != nil && (a.Job.Writes() || a.Job.Kind == JobSave)) {
		a.Passphrase = passphrase(r, v.ID)
	}
	return a
}

// Assigned returns the volumes for which a host has an assignment.
func Assigned(r state.Reader, host structs.HostID) (ids []structs.VolumeID) {
	for v := range HostVolumes(r, host) {
		ids = append(ids, v.ID)
	}
	hosted := len(ids)
	for m := range Remnants(r, host) {
		ids = append(ids, m.VolumeID)
	}
	if len(ids) > hosted { // a volume may have remnants in other stores
		slices.Sort(ids)
	}
	return slices.Compact(ids)
}

// Concerned returns the volume whose assignments a change of the state may affect, and their hosts.
func Concerned(c state.Change) (id structs.VolumeID, hosts []structs.HostID) {
	old, _ := c.Before.(*Volume)
	if now, _ := c.After.(*Volume); old != nil && now != nil && sameAssignments(old, now) {
		return "", nil
	}
	for _, record := range []any{c.Before, c.After} {
		switch v := record.(type) {
		case *Volume:
			id, hosts = v.ID, append(hosts, v.allHosts()...)
		case *Remnant:
			id, hosts = v.VolumeID, append(hosts, v.HostID)
		}
	}
	return id, hosts
}

// sameAssignments is true for the changes of an idle volume that hosts do not see, such as of its status.
func sameAssignments(a, b *Volume) bool {
	return len(a.Jobs)+len(b.Jobs) == 0 && a.Doubt == nil && b.Doubt == nil && a.NoData == b.NoData &&
		a.LastJob == b.LastJob && a.Move == nil && b.Move == nil && a.TypeID == b.TypeID &&
		a.GroupID == b.GroupID && reflect.DeepEqual(&a.Layout, &b.Layout)
}

// HasJob reports whether a host executes a job that match accepts.
func HasJob(r state.Reader, host structs.HostID, match func(*Job) bool) bool {
	for v := range HostVolumes(r, host) {
		if v.Engine == host && len(v.Jobs) > 0 && match(&v.Jobs[0]) {
			return true
		}
	}
	return false
}

// MayRead reports whether a host has the job to copy a volume or one of its snapshots.
func MayRead(r state.Reader, host structs.HostID, id structs.VolumeID) bool {
	for reader := range Readers(r, id) {
		if reader.Engine == host || reader.CopyOn(host) != nil {
			return true
		}
	}
	return false
}
