package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The functions of this file are parts of the commands that change a host.

// Host is a host as its stores know it.
type Host struct {
	ID   structs.HostID
	Name string
	Zone string
	Down bool
	// Format is the highest log format that its agent knows.
	Format fsm.Format
}

// RegisterStores stores what a host reports about its stores. One that it no longer has stays while
// a volume has a copy in it.
func RegisterStores(tx *state.Txn, h Host, facts []StoreFacts, now structs.Time) {
	turned := false
	for _, old := range slices.Collect(HostStores(tx, h.ID)) {
		if slices.ContainsFunc(facts, func(f StoreFacts) bool { return f.Name == old.Name }) {
			continue
		}
		if old.Volumes == 0 {
			turned = turned || sharedTable.Get(tx, old.Name) != nil
			removeStore(tx, h.ID, old.Name)
			continue
		}
		s := *old
		s.Missing, s.Problem = true, "the host has disabled this store, or cannot open it"
		storeTable.Put(tx, &s)
	}
	for _, f := range facts {
		s := Store{HostID: h.ID}
		if old := GetStore(tx, h.ID, f.Name); old != nil {
			s = *old
		}
		turned = turned || s.Shared != f.Shared
		s.StoreFacts, s.Missing, s.UpdatedAt = f, false, now
		storeTable.Put(tx, &s)
		if f.Shared != "" {
			registerShared(tx, f, now)
		} else {
			replaceUnused(tx, f.Name)
		}
	}
	if updateStores(tx, h, now) || turned {
		reroute(tx, h.ID, now)
	}
}

// HostChanged updates the stores of a host. If it has gone down, other hosts take over its jobs, or
// they fail. If it is back, its copies take over from lost engines.
func HostChanged(tx *state.Txn, h Host, now structs.Time) {
	if updateStores(tx, h, now) {
		reroute(tx, h.ID, now)
	}
}

// updateStores copies a host to its stores, and reports whether one has gone down or come up.
func updateStores(tx *state.Txn, h Host, now structs.Time) (turned bool) {
	for _, old := range slices.Collect(HostStores(tx, h.ID)) {
		s := *old
		s.Host, s.Zone = h.Name, h.Zone
		s.Outdated = h.Format < fsm.FormatKeeping && settings.Reached(tx, fsm.FormatKeeping)
		if down := h.Down || s.Missing; down != (s.DownAt != 0) {
			if s.DownAt, turned = 0, true; down {
				s.DownAt = max(now, 1)
			}
		}
		if s != *old {
			storeTable.Put(tx, &s)
		}
	}
	return turned
}

// reroute moves the engines and jobs of the volumes in which a host is involved.
func reroute(tx *state.Txn, host structs.HostID, now structs.Time) {
	defer passRemnants(tx, host) // also those of the deletions that end here
	for _, listed := range slices.Collect(HostVolumes(tx, host)) {
		old := GetVolume(tx, listed.ID) // it may be the source of an earlier one
		v := old.Copy()
		if len(v.Hosts) > 0 || checkUnread(tx, v) != nil && v.Doubt == nil && settings.Reached(tx, fsm.FormatStores) {
			route(tx, v, now)
		}
		if len(v.Jobs) > 0 || v.Move != nil || v.Unmeasured || v.Generation != old.Generation {
			dispatch(tx, v, now)
		}
	}
}

// CheckForget returns KindConflict if a host has the only copy of a volume that is in sync. force gives
// up such volumes, unless another host has a stale copy, which would be lost with them.
func CheckForget(r state.Reader, h Host, force bool) error {
	for v := range HostVolumes(r, h.ID) {
		switch {
		case v.Move != nil:
			return structs.Errorf(structs.KindConflict, "Host %s takes part in the move of volume %s: start its "+
				"client, or give the move up (`kilonova volume abandon-move`).", h.Name, v.ID)
		case !slices.Equal(v.InSync(), []structs.HostID{h.ID}):
		case len(v.Copies) > 1:
			return structs.Errorf(structs.KindConflict, "Host %s has the only copy of volume %s that is in sync: start "+
				"its client, use a stale copy (`kilonova volume recover`), or delete the volume.", h.Name, v.ID)
		case !force:
			return structs.Errorf(structs.KindConflict, "Host %s has the only copy of volume %s: start its client and "+
				"migrate the volume, or delete the host by force when its disks are gone (`kilonova host delete "+
				"-force`).", h.Name, v.ID)
		}
	}
	return nil
}

// ForgetHost removes the stores of a host that has no instance. Its copies are replaced at once. A
// volume whose data is on no other host gets the status error.
func ForgetHost(tx *state.Txn, host structs.HostID, now structs.Time) {
	for _, listed := range slices.Collect(HostVolumes(tx, host)) {
		v := GetVolume(tx, listed.ID).Copy()
		if v.Shared != "" {
			continue
		}
		others := without(v.InSync(), host)
		if len(others) > 0 && v.Engine == host {
			v.TakeOver(v.preferUp(tx, others), now)
		}
		switch {
		case len(others) == 0:
			v.Copies, v.Engine, v.Hosts, v.Status, v.NoData = nil, "", nil, Error, true
			v.Generation++
		case v.CopyOn(host) != nil && !replaceCopy(tx, v, host, now):
			v.keepCopies(slices.DeleteFunc(v.Copies, func(c Copy) bool { return c.HostID == host }))
		}
		dispatch(tx, v, now)
	}
	for _, s := range slices.Collect(HostStores(tx, host)) {
		removeStore(tx, host, s.Name)
	}
	for _, listed := range slices.Collect(HostVolumes(tx, host)) {
		if v := GetVolume(tx, listed.ID).Copy(); v.Shared != "" {
			route(tx, v, now)
			dispatch(tx, v, now)
		}
	}
	passRemnants(tx, host)
	for _, r := range slices.Collect(Remnants(tx, host)) {
		deleteRemnant(tx, host, r.VolumeID, r.Store)
	}
}

// preferUp returns the first of the hosts that is up, or else the first one.
func (v *Volume) preferUp(r state.Reader, hosts []structs.HostID) structs.HostID {
	return hosts[max(slices.IndexFunc(hosts, func(h structs.HostID) bool { return reachable(r, h, v.Store) }), 0)]
}
