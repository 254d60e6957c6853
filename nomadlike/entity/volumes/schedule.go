package volumes

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/extraspec"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Hints limit the hosts of a new volume's first copy.
type Hints struct {
	// Hosts, unless empty, are the only ones.
	Hosts []structs.HostID `codec:"h,omitempty"`
	Avoid []structs.HostID `codec:"a,omitempty"`
}

// wish has what the store of a new copy must satisfy.
type wish struct {
	t       *Type
	sizeGiB int64
	stores  []string // their names; empty is any
	zone    string   // "" is any
	hints   Hints
	beside  []*Store // of the other copies
	// ofKept says that the volume is created from a kept disk.
	ofKept bool
}

// refusal returns why a store cannot have the copy, or "". It names no host, because users read it.
func (w *wish) refusal(s *Store) string {
	distinct := w.t.ExtraSpecs[SpecDistinctZones] == specTrue && len(w.beside) > 0
	switch zones := w.t.Zones(); {
	case len(w.stores) > 0 && !slices.Contains(w.stores, s.Name):
		return "is another kind of store"
	case slices.ContainsFunc(w.beside, func(o *Store) bool { return o.HostID == s.HostID }):
		return "has another copy"
	case s.DownAt != 0 || s.Problem != "":
		return "is down"
	case s.Disabled:
		return "is disabled"
	case w.zone != "" && s.Zone != w.zone && !distinct, len(zones) > 0 && !slices.Contains(zones, s.Zone):
		return "is in another availability zone"
	case distinct && slices.ContainsFunc(w.beside, func(o *Store) bool { return o.Zone == s.Zone }):
		return "is in the availability zone of another copy"
	case slices.Contains(w.hints.Avoid, s.HostID),
		len(w.hints.Hosts) > 0 && !slices.Contains(w.hints.Hosts, s.HostID):
		return "is excluded by a hint or an earlier failure"
	case w.ofKept && s.Outdated:
		return "is on a host that must be upgraded first"
	case !s.hasRoom(w.sizeGiB):
		return "has no room"
	case w.t.copies(s) > 1 && !s.Replicates:
		return "cannot keep several copies"
	case w.t.Unmet(s) != "":
		return "does not match an extra spec of the type"
	}
	return ""
}

// Unmet returns the first extra spec that the capabilities of a store do not match, or "".
func (t *Type) Unmet(s *Store) string {
	if len(t.ExtraSpecs) == 0 {
		return ""
	}
	capabilities := s.Capabilities()
	for _, key := range slices.Sorted(maps.Keys(t.ExtraSpecs)) {
		name := strings.TrimPrefix(key, "capabilities:")
		if strings.Contains(name, ":") || name == SpecMultiattach {
			continue
		}
		value, known := capabilities[name]
		want, boolean := strings.CutPrefix(t.ExtraSpecs[key], "<is> ")
		if !known || boolean && !strings.EqualFold(value, want) || !boolean && !extraspec.Match(value, want) {
			return key
		}
	}
	return ""
}

// choose returns the first store of the preferred hosts that satisfies the wish, or else the least
// loaded one. Shared stores come first in both cases. Its error counts the refusals.
func (w *wish) choose(r state.Reader, preferred ...structs.HostID) (*Store, *structs.Error) {
	for _, h := range preferred {
		if s, _ := w.first(r, sharedFirst(HostStores(r, h))); s != nil {
			return s, nil
		}
	}
	s, refused := w.first(r, storeTable.Scan(r, "shared"), storeTable.Scan(r, "load"))
	if s != nil {
		return s, nil
	}
	why := []string{"no host has a volume store"}
	if len(refused) > 0 {
		why = nil
		for _, reason := range slices.Sorted(maps.Keys(refused)) {
			why = append(why, fmt.Sprintf("%s (%d)", reason, refused[reason]))
		}
		why[0] = "every store " + why[0]
	}
	return nil, publicError(structs.KindNoCapacity, fmt.Sprintf("No store was found for copy %d of the volume: %s",
		len(w.beside)+1, strings.Join(why, " or ")))
}

func (w *wish) first(r state.Reader, lists ...iter.Seq[*Store]) (*Store, map[string]int) {
	refused := map[string]int{}
	for _, stores := range lists {
		for s := range stores {
			why := w.refusal(s.effective(r))
			if why == "" {
				return s, nil
			}
			refused[why]++
		}
	}
	return nil, refused
}

func sharedFirst(stores iter.Seq[*Store]) iter.Seq[*Store] {
	isLocal := func(s *Store) int { return 1 - min(len(s.Shared), 1) }
	return slices.Values(slices.SortedStableFunc(stores, func(a, b *Store) int { return isLocal(a) - isLocal(b) }))
}

// usableStores returns the names of the stores in which the guests of a host can have a new volume.
func usableStores(r state.Reader, host structs.HostID) (names []string) {
	for s := range HostStores(r, host) {
		if !settings.Reached(r, fsm.FormatStores) {
			return []string{s.Name}
		}
		if CanConnect(r, host, s.Name) {
			names = append(names, s.Name)
		}
	}
	return names
}

// requiredStore returns the store that a volume is in or must go to, or "".
func (v *Volume) requiredStore(r state.Reader) string {
	if !v.awaitsInstance() {
		return v.Store
	}
	if source := GetVolume(r, v.Jobs[0].SourceID); source != nil {
		return source.Store
	}
	if s := sharedTable.Get(r, GetType(r, v.TypeID).ExtraSpecs["volume_backend_name"]); s != nil {
		return s.Name
	}
	return ""
}

// place schedules a new volume, or ends its creation with a message.
func place(tx *state.Txn, v *Volume, near structs.HostID, now structs.Time) {
	routeSource(tx, &v.Jobs[0], now)
	if err := schedule(tx, v, near); err != nil {
		endJob(tx, v, err, now)
	}
}

// routeSource takes the volume that a job copies away from a lost engine. An idle volume keeps that
// otherwise.
func routeSource(tx *state.Txn, j *Job, now structs.Time) {
	old := GetVolume(tx, j.SourceID)
	if old == nil || old.Doubt != nil || !settings.Reached(tx, fsm.FormatStores) {
		return
	}
	source := old.Copy()
	if route(tx, source, now); source.Generation != old.Generation {
		putVolume(tx, source, now)
	}
}

// schedule chooses the stores of a volume whose first job creates it. It prefers the host near, which may
// be "", and then the hosts of the volume's source, which copy fastest. After an error the volume is unchanged.
func schedule(r state.Reader, v *Volume, near structs.HostID) *structs.Error {
	j := &v.Jobs[0]
	w := wish{t: GetType(r, v.TypeID), sizeGiB: v.SizeGiB, zone: j.Zone}
	w.ofKept = j.Saved != nil && j.Saved.KeptID != ""
	if j.Hints != nil {
		w.hints = Hints{Hosts: j.Hints.Hosts, Avoid: slices.Concat(j.Hints.Avoid, j.Failed)}
	}
	var preferred []structs.HostID
	if source := GetVolume(r, j.SourceID); source != nil && source.Store != "" {
		if w.stores, preferred = []string{source.Store}, source.InSync(); source.Shared != "" {
			preferred = []structs.HostID{source.Engine}
		}
	} else if v.Store != "" {
		w.stores = []string{v.Store}
	} else {
		w.stores = usableStores(r, near)
	}
	if v.Placement == "" {
		preferred = append(preferred, near)
	} else {
		preferred = slices.Insert(preferred, 0, near)
	}
	var copies []Copy
	for len(copies) == 0 || len(copies) < w.t.copies(w.beside[0]) {
		s, err := w.choose(r, preferred...)
		if err != nil {
			return err
		}
		copies, w.beside = append(copies, Copy{HostID: s.HostID}), append(w.beside, s)
		w.stores, w.hints = []string{s.Name}, Hints{Avoid: j.Failed}
	}
	s := w.beside[0]
	if v.Store, v.Shared, v.Zone, v.Engine = s.Name, s.Shared, s.Zone, s.HostID; v.Shared == "" {
		v.Copies = copies
	}
	v.Generation++
	return nil
}

// route gives a volume the hosts of its instances, and moves its engine to where it should be.
func route(r state.Reader, v *Volume, now structs.Time) {
	if v.Engine == "" {
		return
	}
	var current, all []structs.HostID
	for a := range VolumeAttachments(r, v.ID) {
		if a.Disk != nil && len(a.Disk.Hosts) > 0 {
			current, all = append(current, a.Disk.Hosts[0]), append(all, a.Disk.Hosts...)
		}
	}
	if v.Move != nil {
		all = append(all, v.Move.HostID)
	}
	if v.Shared != "" {
		v.assign(v.sharedEngine(r, current), all)
		return
	}
	v.guestsChange(r, slices.Compact(slices.Sorted(slices.Values(all))), now)
	if len(v.Copies) == 1 && settings.Reached(r, fsm.FormatLocality) {
		v.assign(v.soleEngine(r, current), all)
		return
	}
	up := func(h structs.HostID) bool { return reachable(r, h, v.Store) }
	engine := v.Engine
	// The engine stays with a guest whose host is down, because only its agent may be gone. But it does
	// not keep the guests on other hosts waiting.
	stays := slices.Contains(current, engine) && (up(engine) || !slices.ContainsFunc(current, up))
	if len(v.Copies) > 1 && !stays && !v.creating() {
		inSync := v.InSync()
		survivor := slices.IndexFunc(inSync, up)
		if !up(engine) && survivor >= 0 {
			v.TakeOver(inSync[survivor], now)
			engine = v.Engine
		}
		if guest := slices.IndexFunc(current, up); guest >= 0 && up(engine) {
			engine = current[guest]
		} else if survivor >= 0 && !slices.Contains(inSync, engine) {
			engine = inSync[survivor]
		}
	}
	v.assign(engine, all)
}

func (v *Volume) creating() bool {
	return len(v.Jobs) > 0 && (v.Jobs[0].Kind == JobCreate || v.Jobs[0].Kind == JobManage)
}
