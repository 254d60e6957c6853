package backup

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Source is an instance, a volume or the cloud, as backups know it.
type Source struct {
	Kind      backups.Kind
	ID, Name  string
	ProjectID structs.ProjectID

	hostID      structs.HostID // that would read it; "" for the cloud
	busy        bool           // a backup must wait for other work
	version     uint64         // changes with its record
	createIndex uint64         // of its record; 0 for the cloud
	// freedAt is the latest time at which a guest may have given a volume up.
	createdAt, freedAt structs.Time
}

func instanceSource(ins *instances.Instance) Source {
	return Source{ID: string(ins.ID), Name: ins.Name, ProjectID: ins.ProjectID, hostID: ins.HostID,
		busy: ins.OperationID != "", version: ins.ModifyIndex, createIndex: ins.CreateIndex, createdAt: ins.CreatedAt}
}

func volumeSource(v *volumes.Volume) Source {
	return Source{Kind: backups.KindVolume, ID: string(v.ID), Name: *cmp.Or(v.Name, new("")), ProjectID: v.ProjectID,
		hostID: v.Engine, busy: !v.Idle(), version: v.ModifyIndex, createIndex: v.CreateIndex,
		createdAt: v.CreatedAt, freedAt: v.UpdatedAt}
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
			if hasDisks(ins) && selects(rd, p, ins) && !yield(instanceSource(ins)) {
				return
			}
		}
		if !p.AllProjects {
			return
		}
		for v := range volumes.Volumes(rd) {
			hasData := v.Engine != "" && !v.NoData && !v.Retired && v.Status != volumes.Deleting
			of := volumeSource(v)
			if hasData && len(v.Hosts) == 0 && covers(rd, p, of) && !yield(of) {
				return
			}
		}
	}
}

// hasDisks is false for the instances whose disks do not change, and cannot be read: shelved ones, and those that were
// never built.
func hasDisks(ins *instances.Instance) bool {
	shelved := ins.VM == instances.VMShelved || ins.VM == instances.VMShelvedOffloaded
	return ins.Counts() && !shelved && !ins.LaunchedAt.IsZero()
}

// selects reports whether the tag and the exclusions of a policy admit an instance.
func selects(rd state.Reader, p *backups.Policy, ins *instances.Instance) bool {
	if p.Excludes(string(ins.ID), string(ins.ProjectID), string(ins.HostID)) {
		return false
	}
	return p.Tag == "" || slices.Contains(ins.Tags, p.Tag) || isNamedByJob(rd, p, ins)
}

// covers is selects for any source that exists.
func covers(rd state.Reader, p *backups.Policy, of Source) bool {
	if of.Kind == backups.KindInstance {
		return selects(rd, p, instances.GetInstance(rd, structs.InstanceID(of.ID)))
	}
	return !p.Excludes(of.ID, string(of.ProjectID))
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
