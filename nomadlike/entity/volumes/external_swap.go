package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SwapPhase says how far a swap is.
type SwapPhase string

// Phases of a swap. In the last two, the leader has yet to send the result to the external service.
const (
	SwapCopying   SwapPhase = "copying" // the guest may be on either volume
	SwapSucceeded SwapPhase = "succeeded"
	SwapFailed    SwapPhase = "failed"
)

// Swap is the move of an external volume in use to another back end. The guest's host copies the data
// to a temporary volume. After a success the service gives that volume the id of the old one.
type Swap struct {
	Target structs.VolumeID `codec:"t"`
	Phase  SwapPhase        `codec:"p"`
}

// Swaps reports whether the change is a swap. p may be nil.
func (p *Pending) Swaps() bool { return p != nil && p.Swap }

// Attaches reports whether the guest does not have the volume yet. p may be nil.
func (p *Pending) Attaches() bool { return p != nil && !p.Detach && !p.Swap }

// SwappingDisk returns the disk of an instance whose swap has no result yet, or nil.
func SwappingDisk(r state.Reader, id structs.InstanceID) *Attachment {
	for a := range InstanceDisks(r, id) {
		if a.Disk.Pending.Swaps() {
			return a
		}
	}
	return nil
}

// NotSwapping returns the error for a volume that was expected to be moving under a guest.
func NotSwapping(id structs.VolumeID) error {
	return structs.Errorf(structs.KindConflict, "No guest is copying volume %s to another store.", id)
}

// BeginSwap records the request to swap a volume.
func BeginSwap(tx *state.Txn, a *Attachment, target structs.VolumeID, p Pending, now structs.Time) error {
	if !a.External || a.Disk.Pending != nil || GetExternalDisk(tx, a.ID).Swap != nil {
		return structs.Errorf(structs.KindConflict, "Volume %s cannot be swapped now.", a.VolumeID)
	}
	p.Swap = true
	UpdateDisk(tx, a, now, func(d *Disk) { d.Pending = &p })
	changeExternal(tx, a.ID, func(d *ExternalDisk) { d.Swap = &Swap{Target: target, Phase: SwapCopying} })
	return nil
}

// EndSwap records the result of a swap. The service will delete the volume that the guest is not on.
func EndSwap(tx *state.Txn, a *Attachment, result SwapPhase, now structs.Time) {
	CompleteDisk(tx, a, now)
	changeExternal(tx, a.ID, func(d *ExternalDisk) { d.endSwap(result) })
}

// endSwap gives a swap its result, unless it has one, and keeps the connections to the remaining volume.
func (d *ExternalDisk) endSwap(result SwapPhase) {
	if d.Swap == nil || d.Swap.Phase != SwapCopying {
		return
	}
	d.Swap = &Swap{Target: d.Swap.Target, Phase: result}
	d.Connections = slices.DeleteFunc(d.Connections, func(c Connection) bool {
		return c.Target != (result == SwapSucceeded)
	})
	for i := range d.Connections {
		d.Connections[i].Target = false
	}
}
