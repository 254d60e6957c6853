package instances

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Presence is what the cluster knows about the guest that a claim is for.
type Presence string

// Presences of guests.
const (
	// Present means that the host has made or found the guest, and has got no step since that
	// removes it.
	Present Presence = ""
	// Unverified is a guest that was Present until its host failed to find it, or the shelved guest of
	// a restored state.
	Unverified Presence = "unverified"
	// Uncertain means that the guest is arriving or being removed, or that either has failed.
	Uncertain Presence = "uncertain"
	// Candidate is a new guest that may exist and run, but has not replaced the instance's guest.
	Candidate Presence = "candidate"
	// Absent means that the host has no guest, or only a stopped guest whose disks are not needed.
	Absent Presence = "absent"
)

// SetPresence changes the presence of a stored claim.
func SetPresence(t *state.Txn, c *Claim, p Presence) {
	if c.Presence != p {
		changed := *c
		changed.Presence = p
		claimTable.Put(t, &changed)
	}
}

// PresenceOn returns the presence of the instance's guest on a host. It is Uncertain if the host
// cannot be asked, or has reported the guest as missing.
func (i *Instance) PresenceOn(r state.Reader, id structs.HostID) Presence {
	c, h := GetClaim(r, i.ID, id), GetHost(r, id)
	reportedMissing := id == i.HostID && i.Power == PowerNoState
	if c == nil || reportedMissing || !h.Reachable() || !h.DriverHealthy || Unreported(r, id) {
		return Uncertain
	}
	return c.Presence
}

// Reachable reports whether a host is neither down nor forced down. h may be nil.
func (h *Host) Reachable() bool { return h != nil && h.Status != HostDown && !h.ForcedDown }
