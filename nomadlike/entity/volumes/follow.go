package volumes

import (
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A volume is fastest with a copy on the host of its guest, so a copy follows the only guest of a volume. That is
// a migration which nobody has asked for. So it does not count as one in the API, keeps the volume's zone, and
// gives way to all other work on the copies.

const (
	// FollowAfter is how long a guest stays on a host before a volume follows it again.
	FollowAfter = 10 * time.Minute
	// A copy that has not followed within followBase and followPerGiB is given up, and tried again after followRetry.
	followBase   = time.Hour
	followPerGiB = 2 * time.Minute
	followRetry  = 24 * time.Hour
)

// Placement says who has chosen the hosts of a volume. It is "" for one that is older than fsm.FormatLocality.
type Placement string

// Values of Placement.
const (
	PlacedFreely   Placement = "free"
	PlacedByChoice Placement = "chosen" // of a hint or an administrator
)

// placementFor returns the placement of a new volume.
func placementFor(r state.Reader, h Hints) Placement {
	switch {
	case !settings.Reached(r, fsm.FormatLocality):
		return ""
	case len(h.Hosts)+len(h.Avoid) > 0:
		return PlacedByChoice
	}
	return PlacedFreely
}

// keepInPlace keeps volumes from following their guests.
func keepInPlace(tx *state.Txn, ids []structs.VolumeID, now structs.Time) {
	for _, id := range ids {
		if v, err := edit(tx, id); err == nil && v.Placement != PlacedByChoice {
			v.Placement = PlacedByChoice
			putVolume(tx, v, now)
		}
	}
}

// follows reports whether the volumes of the type that have a placement follow their guests.
func (t *Type) follows(p Placement) bool {
	spec := t.ExtraSpecs[SpecFollowGuest]
	return (p == PlacedFreely && spec != specFalse) || (p == "" && spec == specTrue)
}

// apart reports whether the only guest of a volume is on a host without a copy.
func (v *Volume) apart() bool {
	return len(v.Hosts) == 1 && len(v.Copies) > 0 && !v.Multiattach && v.CopyOn(v.Hosts[0]) == nil
}

func addApartKey(v *Volume, keys *state.Keys) {
	if v.apart() {
		keys.Add(string(v.TypeID), string(v.Placement), state.Ascending(int64(v.FollowAt)))
	}
}

func addFollowingKey(v *Volume, keys *state.Keys) {
	if v.Following != "" {
		keys.Add()
	}
}

// Following iterates over the volumes of which a copy is on its way to their guest.
func Following(r state.Reader) iter.Seq[*Volume] { return volumeTable.Scan(r, "following") }

// DueToFollow iterates over the volumes whose time to follow their guest has come.
func DueToFollow(r state.Reader, now structs.Time) iter.Seq[*Volume] {
	return func(yield func(*Volume) bool) {
		for t := range Types(r) {
			for _, p := range []Placement{PlacedFreely, ""} {
				if !t.follows(p) {
					continue
				}
				for v := range volumeTable.Scan(r, "apart", string(t.ID), string(p)) {
					if v.FollowAt > now {
						break
					}
					if !yield(v) {
						return
					}
				}
			}
		}
	}
}

// guestsChange is called before a volume gets the hosts of its guests.
func (v *Volume) guestsChange(r state.Reader, hosts []structs.HostID, now structs.Time) {
	if !settings.Reached(r, fsm.FormatLocality) {
		return
	}
	down := func(c Copy) bool { return !reachable(r, c.HostID, v.Store) }
	if v.Following != "" && (!slices.Contains(hosts, v.Following) || slices.ContainsFunc(v.Copies, down)) {
		v.stopFollowing(now)
	}
	switch {
	case len(hosts) != 1 || slices.Equal(hosts, v.Hosts):
	case v.FollowAt == 0:
		v.FollowAt = max(now, 1)
	default:
		v.FollowAt = max(v.FollowAt, now.Add(FollowAfter))
	}
}

// stopFollowing drops the copy that is on its way to the guest, if there is one. It keeps that of a volume
// with a Doubt, which may have become the only copy since the backup.
func (v *Volume) stopFollowing(now structs.Time) {
	v.noteFollowed()
	if v.Following == "" || v.Doubt != nil {
		return
	}
	v.Copies = slices.DeleteFunc(v.Copies, func(c Copy) bool { return c.HostID == v.Following })
	for i := range v.Copies {
		v.Copies[i].Leaving = false
	}
	v.Following, v.FollowAt = "", now.Add(FollowAfter)
	v.Generation++
}

// noteFollowed makes the copy that follows an ordinary one, when it is in sync or replaces a lost one.
func (v *Volume) noteFollowed() {
	if v.Following == "" {
		return
	}
	c := v.CopyOn(v.Following)
	if c == nil || !c.Stale || !slices.ContainsFunc(v.Copies, func(c Copy) bool { return c.Leaving }) {
		v.Following = ""
	}
}

// NeedsRebuild reports whether a copy of the volume is stale although the volume needs it.
func (v *Volume) NeedsRebuild(c Copy) bool { return c.Stale && c.HostID != v.Following }

// FollowsTooLong reports whether the copy that follows is to be given up.
func (v *Volume) FollowsTooLong(now structs.Time) bool {
	return v.Following != "" && v.overdue(*v.CopyOn(v.Following), now)
}

// overdue reports whether a stale copy of the volume should have been built by now.
func (v *Volume) overdue(c Copy, now structs.Time) bool {
	return now.Sub(c.StaleAt) > followBase+time.Duration(v.SizeGiB)*followPerGiB
}

// planFollow returns the index of the copy that would leave for the host of the guest of a volume that is apart.
// Otherwise it says why none would, without the name of a host.
func (v *Volume) planFollow(r state.Reader, now structs.Time) (leaving int, why string) {
	t, to := GetType(r, v.TypeID), GetStore(r, v.Hosts[0], v.Store)
	switch {
	case v.Placement == PlacedByChoice:
		return 0, "a hint or an administrator has placed it"
	case t.ExtraSpecs[SpecFollowGuest] == specFalse:
		return 0, "its type forbids that"
	case !t.follows(v.Placement):
		return 0, "it is older than that function, and its type lacks " + SpecFollowGuest
	case v.FollowAt > now:
		return 0, "its time has not come"
	case v.checkMovable(r, "", InUse) != nil || !v.Idle() || v.InFrozenStore(r) || checkUnread(r, v) != nil:
		return 0, "it has other work, or a copy that is not well"
	case to == nil || !to.Replicates:
		return 0, "the store of its guest's host takes no copies"
	}
	leaving = slices.IndexFunc(v.Copies, func(c Copy) bool { return GetStore(r, c.HostID, v.Store).Zone == to.Zone })
	if leaving < 0 {
		return 0, "its guest is in another availability zone"
	}
	w := wishBeside(r, v, slices.Delete(slices.Clone(v.Copies), leaving, leaving+1))
	w.zone = ""
	why = w.refusal(to)
	if why == "" && to.FreeGiB < v.SizeGiB { // the store must not fill up for a mere gain of speed
		why = "has no room"
	}
	if why != "" {
		return 0, "the store of its guest's host " + why
	}
	return leaving, ""
}

// PlanFollows returns the next request of the leader, with up to limit volumes in each list. A host takes part in one
// such copy at a time, and in none while it rebuilds other copies, unless those are overdue. The function refuses
// reports the hosts to which no copy may go.
func PlanFollows(r state.Reader, now structs.Time, limit int, refuses func(structs.HostID) bool) *FollowRequest {
	plan, busy := &FollowRequest{Now: now}, map[structs.HostID]bool{}
	occupy := func(v *Volume) {
		for _, h := range v.Involved() {
			busy[h] = true
		}
	}
	for v := range Following(r) {
		if v.Doubt != nil {
			continue
		}
		occupy(v)
		if (v.FollowsTooLong(now) || refuses(v.Following)) && len(plan.End) < limit {
			plan.End = append(plan.End, v.ID)
		}
	}
	for v := range volumeTable.Scan(r, "impaired") {
		rebuilds := func(c Copy) bool { return c.Stale && !v.overdue(c, now) && reachable(r, c.HostID, v.Store) }
		if v.Doubt == nil && slices.ContainsFunc(v.Copies, rebuilds) && v.Reachable(r) {
			occupy(v)
		}
	}
	for v := range DueToFollow(r, now) {
		if len(plan.Begin) == limit {
			break
		}
		if slices.ContainsFunc(v.Involved(), func(h structs.HostID) bool { return busy[h] }) || refuses(v.Hosts[0]) {
			continue
		}
		if _, why := v.planFollow(r, now); why == "" {
			plan.Begin = append(plan.Begin, v.ID)
			occupy(v)
		}
	}
	return plan
}

// FollowRequest lets volumes follow their guests, and gives that up for others.
type FollowRequest struct {
	Begin []structs.VolumeID `codec:"b,omitempty"`
	End   []structs.VolumeID `codec:"e,omitempty"`
	Now   structs.Time       `codec:"now"`
}

// VolumeFollow applies a FollowRequest. It skips the volumes that have changed since.
var VolumeFollow = fsm.Register(1005, "volume-follow", func(tx *state.Txn, r *FollowRequest) (fsm.None, error) {
	for _, id := range r.End {
		if v, err := edit(tx, id); err == nil && v.Following != "" && v.Doubt == nil {
			giveUpFollowing(tx, v, r.Now)
		}
	}
	for _, id := range r.Begin {
		if v, err := edit(tx, id); err == nil && v.apart() {
			beginFollowing(tx, v, r.Now)
		}
	}
	return fsm.None{}, nil
})

func beginFollowing(tx *state.Txn, v *Volume, now structs.Time) {
	leaving, why := v.planFollow(tx, now)
	if why != "" {
		return
	}
	v.Copies[leaving].Leaving, v.Following = true, v.Hosts[0]
	v.addCopy(GetStore(tx, v.Following, v.Store), now)
	route(tx, v, now)
	dispatch(tx, v, now)
}

func giveUpFollowing(tx *state.Txn, v *Volume, now structs.Time) {
	failed := v.FollowsTooLong(now)
	v.stopFollowing(now)
	if failed {
		const cause = "its data has not reached the host of its instance in time, and stays where it is for a day"
		v.LastJob++
		addMessage(tx, v, &Job{Kind: JobMove, Number: v.LastJob}, structs.KindTimeout, cause, "its log has the cause",
			now)
		v.FollowAt = now.Add(followRetry)
	}
	route(tx, v, now)
	dispatch(tx, v, now)
}

// Share is the part of an instance's volumes, by their sizes, of which a host has a copy in sync.
type Share struct {
	HostID structs.HostID
	Part   float64 // up to 1
}

// InstanceShares returns the hosts that have data of an instance's volumes. A volume that would not follow its
// guest does not count: it may be meant to be on another host.
func InstanceShares(r state.Reader, ins structs.InstanceID) (shares []Share) {
	total := 0.0
	for a := range InstanceDisks(r, ins) {
		v := a.Volume(r)
		if len(v.Copies) == 0 || !GetType(r, v.TypeID).follows(v.Placement) {
			continue
		}
		total += float64(v.SizeGiB)
		for _, host := range v.InSync() {
			i := slices.IndexFunc(shares, func(s Share) bool { return s.HostID == host })
			if i < 0 {
				i, shares = len(shares), append(shares, Share{HostID: host})
			}
			shares[i].Part += float64(v.SizeGiB)
		}
	}
	for i := range shares {
		shares[i].Part /= total
	}
	return shares
}
