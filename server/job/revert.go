package job

import (
	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// No user has seen a plan of an automatic revert. So it erases only disks that the failed deployment has
// written, and detaches nothing. What it leaves shows as drift, which the next plan names.

// reverting reports whether the cluster is undoing a failed deployment.
func (v *view) reverting() bool { return v.deployment.Active() && v.deployment.Reverts }

// mayReplace reports whether a slot may get a new instance in place of a resize or rebuild.
func (v *view) mayReplace(slot *jobs.Slot, version uint64) bool {
	allow := jobs.GetVersion(v.rd, slot.Key, version).Group(slot.Group).Update.Allow
	return allow == jobs.Replace && !v.sparesDisks(slot)
}

// sparesDisks reports whether a revert goes on, and has to leave the local disks of a slot.
func (v *view) sparesDisks(slot *jobs.Slot) bool { return v.reverting() && !v.hasFailedDisks(slot) }

// revertClass returns the class of the change by which a revert removes a difference, as far as it may.
func (v *view) revertClass(slot *jobs.Slot, d *difference) jobs.Class {
	onlyShrinks := !d.needs(jobs.Rebuild) && !d.needs(jobs.Replace) // a disk that has grown stays, like a volume
	detaches := d.class() == jobs.Replace && len(d.extraVolumes)+len(d.extraPorts) > 0
	erases := !onlyShrinks && !detaches && v.hasFailedDisks(slot)
	if d.class() <= jobs.Resize || erases || oldfault.On(oldfault.RevertErases) {
		return d.class()
	}
	return d.inPlace()
}

// hasFailedDisks reports whether the reverted deployment, or one that it has cancelled, has built or rebuilt the
// instance of a slot.
func (v *view) hasFailedDisks(slot *jobs.Slot) bool {
	first := v.version.Number - 1
	for {
		d := jobs.GetDeployment(v.rd, slot.Key, first-1)
		if d == nil || d.Status != jobs.DeploymentCancelled || d.Stable {
			break
		}
		first--
	}
	has := slot.Version
	if slot.Prior != nil {
		has = slot.Prior.Version
	}
	if has < first || slot.Found != nil || v.version.Group(slot.Group) == nil {
		return false
	}
	began := jobs.GetVersion(v.rd, slot.Key, first).CreateIndex
	if instances.GetInstance(v.rd, slot.InstanceID).CreateIndex > began {
		return true
	}
	rebuild := situation{view: v, Slot: slot}.newest(instances.OpRebuild)
	if rebuild == nil || rebuild.CreateIndex < began {
		return false
	}
	// If the versions do not differ, the rebuild was a user's.
	return contentOf(v.version.Group(slot.Group), slot) !=
		contentOf(jobs.GetVersion(v.rd, slot.Key, has).Group(slot.Group), slot)
}
