package volumes

import (
	"cmp"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Within a store, a volume moves by getting a stale copy on another host, which its engine
// rebuilds. The old copy is marked as leaving, and goes when the new one is in sync.

// Statuses of a move.
const (
	MigrationRunning = "migrating"
	MigrationSuccess = "success"
	MigrationError   = "error"
)

// RepairAfter is how long a host is down before its copies are replaced.
const RepairAfter = 10 * time.Minute

// MigrateRequest moves the first copy of a volume to the store with the same name on another host.
type MigrateRequest struct {
	Action
	HostID structs.HostID `codec:"h"`
	// Chosen says that an administrator wants the volume there, so that it does not follow its guests.
	Chosen bool `codec:"c,omitempty"`
}

// VolumeMigrate moves a volume.
var VolumeMigrate = registerAction(312, "volume-migrate", func(tx *state.Txn, v *Volume, r *MigrateRequest) error {
	if v.Shared != "" {
		return Invalid("volume", "Volume %s is in a shared store, which all its hosts reach.", v.ID)
	}
	v.stopFollowing(r.Now)
	if err := v.checkMovable(tx, "migrate it", Available, InUse); err != nil {
		return err
	}
	if r.Chosen {
		v.Placement = PlacedByChoice
	}
	if v.CopyOn(r.HostID) != nil {
		return Invalid("host", "Destination host must be different than the current host.")
	}
	w := wishBeside(tx, v, v.Copies[1:])
	to := GetStore(tx, r.HostID, v.Store)
	if to == nil || !to.Replicates {
		return Invalid("host", "Volume %s can only move to another host's store %s.", v.ID, v.Store)
	}
	if w.zone = ""; w.refusal(to) != "" {
		return Invalid("host", "The store %s %s.", to.Service(), w.refusal(to))
	}
	v.Copies[0].Leaving = true
	v.addCopy(to, r.Now)
	v.Migration = MigrationRunning
	return nil
})

// Destination chooses a host for VolumeMigrate that is not in avoid. It prefers the hosts of the volume's
// guests. The volume must have a copy.
func (v *Volume) Destination(r state.Reader, avoid []structs.HostID) (structs.HostID, error) {
	v = v.Copy()
	v.stopFollowing(0)
	w := wishBeside(r, v, v.Copies[1:])
	w.hints.Avoid = append(w.hints.Avoid, avoid...)
	s, err := w.another(r, v.Hosts)
	if err != nil {
		return "", err
	}
	return s.HostID, nil
}

func (v *Volume) checkMovable(r state.Reader, action string, allowed ...Status) error {
	if err := v.Require(action, allowed...); err != nil {
		return err
	}
	if v.Engine == "" || v.Doubt != nil || slices.ContainsFunc(v.Copies, func(c Copy) bool {
		return c.Stale || !reachable(r, c.HostID, v.Store)
	}) {
		return Invalid("volume", "All copies of volume %s must be in sync and on hosts that are up to %s.",
			v.ID, action)
	}
	return nil
}

// wishBeside returns the wish for a copy of a volume in addition to the given ones.
func wishBeside(r state.Reader, v *Volume, others []Copy) *wish {
	w := &wish{t: GetType(r, v.TypeID), sizeGiB: v.PromisedGiB(), stores: []string{v.Store}, zone: v.Zone}
	for _, c := range others {
		if s := GetStore(r, c.HostID, v.Store); s != nil {
			w.beside = append(w.beside, s)
		}
	}
	for _, c := range v.Copies {
		w.hints.Avoid = append(w.hints.Avoid, c.HostID)
	}
	return w
}

// another chooses the store of a further copy, in the volume's zone if possible.
func (w *wish) another(r state.Reader, preferred []structs.HostID) (*Store, *structs.Error) {
	s, err := w.choose(r, preferred...)
	if err != nil && w.zone != "" {
		anywhere := *w
		anywhere.zone = ""
		return anywhere.choose(r, preferred...)
	}
	return s, err
}

func (v *Volume) addCopy(s *Store, now structs.Time) {
	v.Copies = append(v.Copies, Copy{HostID: s.HostID, Stale: true, StaleAt: now})
	v.Generation++
}

// RetypeRequest gives a volume another type, and the number of copies of that type. Migrate allows
// moving copies out of stores that do not match the type. The proposer has checked that the user may
// use the type.
type RetypeRequest struct {
	Action
	TypeID  structs.VolumeTypeID `codec:"t"`
	Migrate bool                 `codec:"m,omitempty"`
}

// VolumeRetype changes the type of a volume at once. New copies are built afterwards.
var VolumeRetype = registerAction(313, "volume-retype", func(tx *state.Txn, v *Volume, r *RetypeRequest) error {
	t := GetType(tx, r.TypeID)
	v.stopFollowing(r.Now)
	if err := cmp.Or(v.checkNewType(tx, t, r.TypeID), v.checkMovable(tx, "retype it", Available, InUse)); err != nil {
		return err
	}
	if err := retypeSnapshots(tx, v, t.ID, r.Now); err != nil {
		return err
	}
	v.TypeID, v.Multiattach = t.ID, t.Multiattach()
	if v.Shared != "" {
		return v.checkSharedType(tx, t)
	}
	return fitCopies(tx, v, t, r)
})

// retypeSnapshots gives the snapshots of a volume its new type, whose quotas must have room for them and the
// volume together. After an error the command must fail.
func retypeSnapshots(tx *state.Txn, v *Volume, t structs.VolumeTypeID, now structs.Time) error {
	if !settings.Reached(tx, fsm.FormatOwners) {
		return nil
	}
	for _, old := range slices.Collect(VolumeSnapshots(tx, v.ID)) {
		if old.TypeID == t {
			continue
		}
		if err := checkQuota(tx, old.ProjectID, []charge{{TypeQuota(QuotaSnapshots, t), 1}}); err != nil {
			return err
		}
		s := *old
		s.TypeID = t
		putSnapshot(tx, &s, now)
	}
	return checkQuota(tx, v.ProjectID, v.chargeOfType(t))
}

// checkNewType refuses the type with an id for a volume. t is nil if there is none.
func (v *Volume) checkNewType(r state.Reader, t *Type, id structs.VolumeTypeID) error {
	switch {
	case t == nil:
		return NotFound("Volume type", id)
	case t.ID == v.TypeID:
		return Invalid("input received", "New volume type not specified, or the same as the volume's: %s.", t.Name)
	case v.Encrypted != (t.Encryption != nil):
		return Invalid("input received", "A retype cannot add or remove encryption. Copy the data to a new volume.")
	case t.Multiattach() != v.Multiattach && v.Status != Available:
		return Invalid("input received", "A retype can change multiattach only while the volume is available.")
	}
	return cmp.Or(v.CheckUngrouped("retype it"), t.CheckSize(v.PromisedGiB()),
		checkQuota(r, v.ProjectID, v.chargeOfType(t.ID)))
}

// errMustMove refuses a retype that needs a move, which its request does not allow.
func errMustMove(v *Volume, t *Type) error {
	return Invalid("input received", "The store of volume %s does not match the type %s. Set the migration "+
		"policy on-demand to move the volume.", v.ID, t.Name)
}

// copiesByWorth returns the copies of a volume, those on the hosts of its guests first.
func (v *Volume) copiesByWorth(r state.Reader) []Copy {
	var near, far []Copy
	for _, c := range v.Copies {
		if slices.Contains(v.Hosts, c.HostID) && settings.Reached(r, fsm.FormatLocality) {
			near = append(near, c)
		} else {
			far = append(far, c)
		}
	}
	return append(near, far...)
}

// fitCopies adds and removes copies, so that a volume has those that its new type wants.
func fitCopies(tx *state.Txn, v *Volume, t *Type, r *RetypeRequest) error {
	var kept []Copy
	want := 1
	for _, c := range v.copiesByWorth(tx) {
		s := GetStore(tx, c.HostID, v.Store)
		want = t.copies(s)
		zones := t.Zones()
		fits := t.Unmet(s) == "" && (len(zones) == 0 || slices.Contains(zones, s.Zone))
		if t.ExtraSpecs[SpecDistinctZones] == specTrue && len(kept) < want {
			fits = fits && !slices.ContainsFunc(kept, func(k Copy) bool {
				return GetStore(tx, k.HostID, v.Store).Zone == s.Zone
			})
		}
		if !fits && !r.Migrate {
			return errMustMove(v, t)
		}
		leaving := !fits || len(kept) == want
		v.CopyOn(c.HostID).Leaving = leaving
		if !leaving {
			kept = append(kept, c)
		}
	}
	for len(kept) < want {
		s, err := wishBeside(tx, v, kept).another(tx, v.Hosts)
		if err != nil {
			return Invalid("input received", "%s.", err)
		}
		v.addCopy(s, r.Now)
		kept, v.Migration = append(kept, Copy{HostID: s.HostID}), MigrationRunning
	}
	if v.Migration != MigrationRunning && len(kept) < len(v.Copies) {
		if !reachable(tx, v.Engine, v.Store) {
			return Invalid("volume", "The host of volume %s is down.", v.ID)
		}
		if err := v.Change(v.Engine, &CopyChange{Generation: v.Generation}, r.Now); err != nil {
			return err
		}
	}
	route(tx, v, r.Now)
	return nil
}

// CopyChangeRequest is the change that the engine on a host asks for; see Layout.Change.
type CopyChangeRequest struct {
	HostID structs.HostID `codec:"h"`
	Change CopyChange     `codec:"c"`
	Now    structs.Time   `codec:"now"`
}

// CopiesChange changes which copies of a volume are in sync, and returns the layout.
var CopiesChange = fsm.RegisterOnce(314, "volume-copies-change",
	func(tx *state.Txn, r *CopyChangeRequest) (*Layout, error) {
		v, err := edit(tx, r.Change.VolumeID)
		if err != nil {
			return nil, err
		}
		if v.Doubt != nil {
			return nil, structs.Errorf(structs.KindConflict, "volume %s is in doubt after a restore", v.ID)
		}
		if err := v.Change(r.HostID, &r.Change, r.Now); err != nil {
			return nil, err
		}
		v.noteFollowed()
		if v.copiesHaveMoved() {
			v.Migration, v.Zone = MigrationSuccess, GetStore(tx, v.Copies[0].HostID, v.Store).Zone
		}
		route(tx, v, r.Now)
		dispatch(tx, v, r.Now)
		return &v.Layout, nil
	})

// copiesHaveMoved reports whether a move between hosts has just ended.
func (v *Volume) copiesHaveMoved() bool {
	return v.Migration == MigrationRunning && v.Move == nil && len(v.InSync()) == len(v.Copies)
}

// loseCopy has the missing copy of an idle volume rebuilt. The engine of a volume in use finds the loss by
// itself. The last copy stays in sync, because its disk may only be unmounted.
func loseCopy(tx *state.Txn, v *Volume, host structs.HostID, generation uint64, now structs.Time) {
	others := without(v.InSync(), host)
	if generation != v.Generation || len(v.Hosts) > 0 || len(v.Jobs) > 0 || v.Doubt != nil || len(others) == 0 ||
		v.CopyOn(host) == nil {
		return
	}
	if v.CopyOn(host).markStale(now); v.Engine == host {
		v.Engine = v.preferUp(tx, others)
	}
	v.Generation++
	putVolume(tx, v, now)
}

// RepairRequest replaces the copies of volumes on hosts that have been down for RepairAfter.
type RepairRequest struct {
	VolumeIDs []structs.VolumeID `codec:"v"`
	Now       structs.Time       `codec:"now"`
}

// VolumeRepair replaces lost copies where that is possible.
var VolumeRepair = fsm.Register(315, "volume-repair", func(tx *state.Txn, r *RepairRequest) (fsm.None, error) {
	for _, id := range r.VolumeIDs {
		if v, err := edit(tx, id); err == nil && repair(tx, v, r.Now) {
			dispatch(tx, v, r.Now)
		}
	}
	return fsm.None{}, nil
})

// Repairable returns up to limit volumes that VolumeRepair would change.
func Repairable(r state.Reader, now structs.Time, limit int) (ids []structs.VolumeID) {
	for s := range storeTable.Scan(r, "down") {
		for v := range HostVolumes(r, s.HostID) {
			if len(v.Copies) > 1 && len(ids) < limit && repair(r, v.Copy(), now) {
				ids = append(ids, v.ID)
			}
		}
	}
	return ids
}

// repair replaces one lost copy of v, and reports whether it has. A move to a lost host is given up.
func repair(r state.Reader, v *Volume, now structs.Time) bool {
	lost := slices.IndexFunc(v.Copies, func(c Copy) bool {
		s := GetStore(r, c.HostID, v.Store)
		return s.DownAt != 0 && now.Sub(s.DownAt) >= RepairAfter
	})
	if lost < 0 || v.Doubt != nil {
		return false
	}
	host := v.Copies[lost].HostID
	route(r, v, now)
	if v.CopyOn(host) == nil { // it was following its guest
		return true
	}
	return reachable(r, v.Engine, v.Store) && v.Reachable(r) && replaceCopy(r, v, host, now)
}

// replaceCopy removes the copy on a host if another store takes its place or none is needed. A volume
// keeps its copy otherwise, because the host may return.
func replaceCopy(r state.Reader, v *Volume, host structs.HostID, now structs.Time) bool {
	others := slices.DeleteFunc(slices.Clone(v.Copies), func(c Copy) bool { return c.HostID == host })
	if leaving := slices.IndexFunc(others, func(c Copy) bool { return c.Leaving }); leaving >= 0 {
		others[leaving].Leaving, v.Migration = false, MigrationError
	} else if !v.CopyOn(host).Leaving {
		s, err := wishBeside(r, v, others).another(r, v.Hosts)
		if err != nil {
			return false
		}
		others = append(others, Copy{HostID: s.HostID, Stale: true, StaleAt: now})
	}
	v.keepCopies(others)
	return true
}

// keepCopies sets the copies of a volume, one of which must be in sync.
func (v *Volume) keepCopies(copies []Copy) {
	if v.Copies = copies; v.copiesHaveMoved() {
		v.Migration = MigrationSuccess
	}
	if len(copies) == 1 {
		v.Engine = copies[0].HostID
	}
	v.Generation++
}
