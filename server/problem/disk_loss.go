package problem

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ofDiskLosses has one problem for each instance or slot, however often it has lost its disks.
func ofDiskLosses(rd state.Reader, _ structs.Time) (all []problem) {
	for l := range instances.DiskLosses(rd) {
		p := problem{key: key{disksLost, l.ProjectID, string(l.InstanceID)}, since: l.At,
			what: "Instance " + l.Name + " has lost its disks in an " + string(l.Cause),
			next: command("disk-loss list"), nextOutside: command("disk-loss list -all-projects")}
		if l.Job != "" {
			p.subject = l.Name
		}
		if l.Cause == instances.CauseRepair {
			p.what = "Slot " + l.Name + " of job " + l.Job + " has lost its disks in a repair"
		}
		all = append(all, p)
	}
	return all
}

// ofCoverDisks tells the owner of a job that the data of a cover will be deleted.
func ofCoverDisks(rd state.Reader, _ structs.Time) (all []problem) {
	for o := range instances.KeptOrphans(rd) {
		if k := o.Kept; k.Cause == instances.CauseCover && k.Until != 0 && !o.Remove {
			all = append(all, problem{key: key{coverDisks, k.ProjectID, k.Name}, since: k.At,
				what: "The disks of slot " + k.Name + ", which has covered for a lost slot, stay until " +
					k.Until.Time().UTC().Format(time.DateOnly),
				next: command("kept-disk list"), nextOutside: command("kept-disk list -all-projects")})
		}
	}
	return all
}

// ofKeptVolumes tells the owner of a restored volume that data which its backup lacked has returned.
func ofKeptVolumes(rd state.Reader, _ structs.Time) (all []problem) {
	for k := range volumes.KeptRoots(rd) {
		if k.Cause == volumes.CauseRestore {
			all = append(all, problem{key: key{volumeKept, k.ProjectID, string(k.VolumeID)}, since: k.At,
				what: "A lost host has returned with newer data of a restored volume, which is kept as " + k.Slot,
				next: command("kept-disk list"), nextOutside: command("kept-disk list -all-projects")})
		}
	}
	return all
}
