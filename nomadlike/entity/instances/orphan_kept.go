package instances

import (
	"iter"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// KeptFor is how long a host keeps the local disks that a job's repair has replaced, or that a cover has left.
const KeptFor = 7 * 24 * time.Hour

// DisksInherited is the Outcome.Data of an evacuation's StepSpawn if the new guest has the data of all local disks.
const DisksInherited = "inherited"

// Kept describes an orphan that the cluster has replaced on purpose, and keeps for the sake of its disks. Its host
// keeps the guest switched off. So unlike other orphans, a kept orphan never holds up an instance or a slot.
type Kept struct {
	// ID names the orphan for the members of its project, who must not learn the id of its host.
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	Name      string            `codec:"n"`           // of the instance; in a job, of its slot
	Job       string            `codec:"j,omitempty"` // "" if the instance belonged to none
	Cause     Cause             `codec:"c"`
	At        structs.Time      `codec:"t"`
	// Until is when the leader removes the orphan. It is 0 if only a person does that.
	Until structs.Time `codec:"u,omitempty"`
	// Generation is the highest that the guest can have. A guest with a higher one was adopted in a history that a
	// restore has lost, and may be in use.
	Generation uint64 `codec:"g"`
	// Off is set when the host has confirmed that the guest is off and disconnected.
	Off bool `codec:"off,omitempty"`

	// The remaining fields are copied from the instance, whose record may be gone when the disks are read.
	Flavor      Flavor            `codec:"fl"`
	Ephemerals  []EphemeralDisk   `codec:"eph,omitempty"`
	ImageProps  map[string]string `codec:"imgp,omitempty"`
	ImageSHA512 string            `codec:"imgs,omitempty"`
	Encrypted   bool              `codec:"enc,omitempty"`
}

// HasDataOnHost reports whether a guest of the instance has run, and has local disks or a TPM.
func (i *Instance) HasDataOnHost() bool {
	return !i.LaunchedAt.IsZero() && (i.HasLocalDisks() || i.Flavor.HardwareInput(i.ImageProps).HasTPM())
}

// KeptOrphans iterates over the kept orphans of all projects.
func KeptOrphans(r state.Reader) iter.Seq[*Orphan] { return orphanTable.Scan(r, "keeper") }

// ProjectKeptOrphans iterates over the kept orphans of a project, oldest first.
func ProjectKeptOrphans(r state.Reader, p structs.ProjectID) iter.Seq[*Orphan] {
	return orphanTable.Scan(r, "keeper", string(p))
}

// KeptOrphansOf iterates over the kept orphans of an instance.
func KeptOrphansOf(r state.Reader, id structs.InstanceID) iter.Seq[*Orphan] {
	return state.Where(orphanTable.Scan(r, "id", string(id)), (*Orphan).isKept)
}

// KeptOrphansOnHost iterates over the kept orphans of a host.
func KeptOrphansOnHost(r state.Reader, host structs.HostID) iter.Seq[*Orphan] {
	return state.Where(orphanTable.Scan(r, "host", string(host)), (*Orphan).isKept)
}

// GetKeptOrphan returns the orphan with a Kept.ID, or nil.
func GetKeptOrphan(r state.Reader, id string) *Orphan { return orphanTable.First(r, "kept", id) }

func (o *Orphan) isKept() bool { return o.Kept != nil }

func (o *Orphan) isUndecided() bool { return o.Kept == nil }

func addKeptKey(o *Orphan, keys *state.Keys) {
	if o.Kept != nil {
		keys.Add(o.Kept.ID)
	}
}

func addKeeperKey(o *Orphan, keys *state.Keys) {
	if o.Kept != nil {
		keys.Add(string(o.Kept.ProjectID), state.Ascending(int64(o.Kept.At)))
	}
}

// WithGuest returns a copy of a kept orphan with what its host has reported.
func (o *Orphan) WithGuest(r state.Reader, g Guest) *Orphan {
	c := *o
	c.Guest = g
	c.Guest.Generation = max(g.Generation, o.Guest.Generation) // the host has yet to stop it at that generation
	if g.Origin == nil {
		c.Guest.Origin = o.Guest.Origin
	}
	switch h := GetHost(r, o.HostID); {
	case h == nil:
		c.Used = Resources{}
	case h.Whole(settings.GetClusterSettings(r)): // bare metal takes no second guest
		c.Used = o.Kept.Flavor.Resources()
	default:
		c.Used = Resources{DiskGiB: o.Kept.Flavor.Resources().DiskGiB}
	}
	return &c
}

// dropKey deletes the key of a deleted instance's local disks, unless a kept orphan still needs it.
func dropKey(tx *state.Txn, id structs.InstanceID) {
	for o := range KeptOrphansOf(tx, id) {
		if !o.Remove {
			return
		}
	}
	volumes.SetInstanceKey(tx, id, nil)
}

// releaseKey is dropKey after the change of a kept orphan, whose instance may live on.
func releaseKey(tx *state.Txn, id structs.InstanceID) {
	if ins := GetInstance(tx, id); ins == nil || ins.Deleted() {
		dropKey(tx, id)
	}
}
