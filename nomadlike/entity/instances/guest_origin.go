package instances

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// GuestOrigin is what a host keeps of a guest's instance, for a cluster that has lost the instance.
type GuestOrigin struct {
	Name      string             `codec:"n"`
	ProjectID structs.ProjectID  `codec:"p"`
	UserID    structs.UserID     `codec:"u"`
	FlavorID  structs.FlavorID   `codec:"f"`
	Flavor    string             `codec:"fn"` // its name
	Ports     []GuestPort        `codec:"ports,omitempty"`
	Volumes   []structs.VolumeID `codec:"vols,omitempty"`
	Slot      *GuestSlot         `codec:"slot,omitempty"`
}

// GuestPort is a port in a GuestOrigin.
type GuestPort struct {
	ID       structs.PortID     `codec:"id"`
	MAC      string             `codec:"m"`
	FixedIPs []networks.FixedIP `codec:"ips,omitempty"`
}

// SlotName returns the name of the guest's slot. For a host that keeps no slots, that is the name of the guest.
func (o *GuestOrigin) SlotName() string {
	if o.Slot != nil {
		return o.Slot.Name
	}
	return o.Name
}

// GuestSlot is the place of a guest in a job.
type GuestSlot struct {
	Job     string       `codec:"j"`
	Name    string       `codec:"n"`
	Version uint64       `codec:"v"`
	Content GuestContent `codec:"c"`
	History uint64       `codec:"h,omitempty"` // the state.IndexOffset of the state that it is from
}

// Contradicts reports whether s, which a host has kept, is from before a restore and has another content than
// the restored state gives. Both may be nil.
func (s *GuestSlot) Contradicts(restored *GuestSlot) bool {
	return s != nil && restored != nil && s.History != restored.History && s.Content != restored.Content
}

// GuestContent identifies what a build or rebuild has made a guest from.
type GuestContent struct {
	ImageID     structs.ImageID `codec:"i"`
	UserData    string          `codec:"u"` // a hash, as Key and Hints
	Key         string          `codec:"k"`
	Hints       string          `codec:"h"`
	ConfigDrive bool            `codec:"cd,omitempty"`
	RootGiB     int64           `codec:"root,omitempty"`
	Runner      bool            `codec:"runner,omitempty"`
}

// Arrival is a guest for whose live migration a host has been prepared.
type Arrival struct {
	Guest Guest  `codec:"g"`
	Index uint64 `codec:"x"` // the CreateIndex of the migration's operation
}

// addHeldKeys indexes an orphan by what its origin names, for OrphansHolding.
func addHeldKeys(o *Orphan, keys *state.Keys) {
	if o.Kept != nil { // its guest stays off
		return
	}
	origin := o.Guest.Origin
	if origin == nil {
		keys.Add("", "")
		return
	}
	project := string(origin.ProjectID)
	keys.Add(project, origin.SlotName())
	for _, p := range origin.Ports {
		keys.Add(project, string(p.ID))
	}
	for _, id := range origin.Volumes {
		keys.Add(project, string(id))
	}
}

// OrphansHolding iterates over the orphans of a project that have a SlotName, or the port or volume with an id.
// Empty arguments select the orphans without an origin.
func OrphansHolding(r state.Reader, project structs.ProjectID, nameOrID string) iter.Seq[*Orphan] {
	return orphanTable.Scan(r, "held", string(project), nameOrID)
}
