package backup

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
)

// Source is an instance, a volume or the cloud, as backups know it.
type Source struct {
	Kind      backups.Kind
	ID, Name  string
	ProjectID structs.ProjectID

	hostID  structs.HostID // that would read it; "" for the cloud
	busy    bool           // a backup must wait for other work
	version uint64         // changes with its record
	// freedAt is the latest time at which a guest may have given a volume up.
	createdAt, freedAt structs.Time
}

func instanceSource(ins *instances.Instance) Source {
	return Source{ID: string(ins.ID), Name: ins.Name, ProjectID: ins.ProjectID, hostID: ins.HostID,
		busy: ins.OperationID != "", version: ins.ModifyIndex, createdAt: ins.CreatedAt}
}

func volumeSource(v *volumes.Volume) Source {
	return Source{Kind: backups.KindVolume, ID: string(v.ID), Name: *cmp.Or(v.Name, new("")), ProjectID: v.ProjectID,
		hostID: v.Engine, busy: !v.Idle(), version: v.ModifyIndex, createdAt: v.CreatedAt, freedAt: v.UpdatedAt}
}

func cloudSource(rd state.Reader) Source {
	cluster := settings.GetClusterSettings(rd)
	return Source{Kind: backups.KindCloud, ID: cluster.ClusterID, Name: cluster.Region}
}

// sourceOf returns the source of a folder, unless that is gone. A volume is gone while a guest has it.
func sourceOf(rd state.Reader, k backups.Key) (_ Source, exists bool) {
	switch k.Kind {
	case backups.KindInstance:
		if ins := instances.GetInstance(rd, structs.InstanceID(k.SourceID)); ins != nil && !ins.Deleted() {
			return instanceSource(ins), true
		}
	case backups.KindVolume:
		if v := volumes.GetVolume(rd, structs.VolumeID(k.SourceID)); v != nil && len(v.Hosts) == 0 {
			return volumeSource(v), true
		}
	case backups.KindCloud:
		own := cloudSource(rd)
		return own, own.ID == k.SourceID
	}
	return Source{}, false
}

func isGone(rd state.Reader, k backups.Key) bool {
	_, exists := sourceOf(rd, k)
	return !exists
}

// sourcesOf iterates over what a policy selects. The cloud comes first, so that its state names nothing that is
// newer than the other backups.
func sourcesOf(rd state.Reader, p *backups.Policy) iter.Seq[Source] {
	return func(yield func(Source) bool) {
		all := instances.Instances(rd, p.ProjectID)
		if p.AllProjects {
			all = instances.AllInstances(rd)
		}
		if p.AllProjects && !yield(cloudSource(rd)) {
			return
		}
		for ins := range all {
			if selects(rd, p, ins) && !yield(instanceSource(ins)) {
				return
			}
		}
		if !p.AllProjects {
			return
		}
		for v := range volumes.Volumes(rd) {
			hasData := v.Engine != "" && !v.NoData && !v.Retired && v.Status != volumes.Deleting
			if hasData && len(v.Hosts) == 0 && !yield(volumeSource(v)) {
				return
			}
		}
	}
}

// selects leaves out the instances whose disks do not change, and cannot be read: shelved ones, and those that were
// never built.
func selects(rd state.Reader, p *backups.Policy, ins *instances.Instance) bool {
	shelved := ins.VM == instances.VMShelved || ins.VM == instances.VMShelvedOffloaded
	if !ins.Counts() || shelved || ins.LaunchedAt.IsZero() {
		return false
	}
	return p.Tag == "" || slices.Contains(ins.Tags, p.Tag) || isNamedByJob(rd, p, ins)
}

// isNamedByJob reports whether the group of an instance names a policy in its job's present version, or in the
// one that the instance has.
func isNamedByJob(rd state.Reader, p *backups.Policy, ins *instances.Instance) bool {
	slot := jobs.SlotOf(rd, ins.ID)
	if slot == nil || slot.ProjectID != p.ProjectID {
		return false
	}
	present := jobs.CurrentVersion(rd, jobs.Get(rd, slot.Key)).Group(slot.Group)
	return cmp.Or(present, slot.Spec(rd), &jobs.Group{}).Backup == p.Name
}

// Standing says how well a policy covers one source.
type Standing struct {
	Source
	// Last is the policy's newest available backup of the source, and Run its newest record with any status
	// but deleting. Each may be nil.
	Last, Run *backups.Backup
	// Due is set from a time of the schedule, or a user's request, until there is a backup that began after it.
	Due bool
	// Pending is Due until a run has failed.
	Pending bool
	// Overdue is Due after a failure, after a further time of the schedule, or after a day.
	Overdue bool

	began time.Time // of the source, or for the cloud just before the policy
}

// Standings iterates over the sources that a policy selects.
func Standings(rd state.Reader, p *backups.Policy, now time.Time) iter.Seq[Standing] {
	var latest, previous time.Time
	if s, err := schedule.Parse(p.Cron, p.TimeZone); err == nil {
		latest = s.Latest(p.CreatedAt.Time(), now)
		if !latest.IsZero() {
			previous = s.Latest(p.CreatedAt.Time(), latest.Add(-time.Second))
		}
	}
	if !p.AskedAt.IsZero() && p.AskedAt.Time().After(latest) {
		latest, previous = p.AskedAt.Time(), latest
	}
	return func(yield func(Standing) bool) {
		for of := range sourcesOf(rd, p) {
			st := standingOf(rd, p, of)
			st.Due = st.lacks(latest)
			failed := st.Run != nil && st.Run.Status != backups.Available && st.Run.Status != backups.Creating &&
				st.Run.Status != backups.Cancelled
			// The backups of its instance may have had a volume until a moment ago.
			late := (st.lacks(previous) || now.Sub(latest) > day) && now.Sub(of.freedAt.Time()) > day
			st.Pending = st.Due && (!failed || st.Run.CreatedAt.Time().Before(latest))
			st.Overdue = st.Due && (failed || late)
			if !yield(st) {
				return
			}
		}
	}
}

func standingOf(rd state.Reader, p *backups.Policy, of Source) Standing {
	st := Standing{Source: of, began: cmp.Or(of.createdAt, p.CreatedAt-1).Time()}
	for b := range backups.OfSource(rd, of.ID) {
		if b.PolicyID != p.ID || b.Status == backups.Deleting {
			continue
		}
		st.Run = cmp.Or(st.Run, b)
		if b.Status == backups.Available {
			st.Last = b
			break
		}
	}
	return st
}

// Since returns the time from which the source's changes are in no backup of the policy.
func (st Standing) Since() time.Time {
	if st.Last != nil {
		return st.Last.CreatedAt.Time()
	}
	return st.began
}

// lacks reports whether the source has no backup for a time of the schedule, which may be zero.
func (st Standing) lacks(at time.Time) bool { return st.Since().Before(at) }
