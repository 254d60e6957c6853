package volumes

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A shared store has two kinds of records. The one in sharedTable is the storage: it has no HostID, and
// counts all volumes. Each host that reaches the storage has one in storeTable, whose Volumes counts
// the engines on that host.

// sharedHost is the host in the name of a shared store as a service of the API.
const sharedHost = "shared"

var sharedTable = state.NewTable("volume_shared_stores", func(v *Store) []string { return []string{v.Name} })

// registerShared records the storage that a host reports. The first storage with a name keeps it for as
// long as it has a volume or a host.
func registerShared(tx *state.Txn, f StoreFacts, now structs.Time) {
	s := Store{Host: sharedHost}
	if old := sharedTable.Get(tx, f.Name); old != nil {
		if old.Shared != f.Shared && old.inUse(tx) {
			return
		}
		s = *old
	}
	s.StoreFacts, s.UpdatedAt = f, now
	sharedTable.Put(tx, &s)
}

// inUse reports whether the storage of a shared store has a volume or a host.
func (s *Store) inUse(r state.Reader) bool {
	for on := range storeTable.Scan(r, "shared", s.Name) {
		if on.Shared == s.Shared {
			return true
		}
	}
	return s.Volumes > 0
}

// removeStore deletes the record of a host's store, and that of a shared store which is unused then.
func removeStore(tx *state.Txn, host structs.HostID, name string) {
	storeTable.Delete(tx, string(host), name)
	if s := replaceUnused(tx, name); s != nil && !s.inUse(tx) {
		sharedTable.Delete(tx, name)
	}
}

// replaceUnused gives the name of a shared store whose storage is unused to that of another host, if there
// is one. It returns the store, or nil if the name has none.
func replaceUnused(tx *state.Txn, name string) *Store {
	if s, on := sharedTable.Get(tx, name), storeTable.First(tx, "shared", name); s != nil && on != nil && !s.inUse(tx) {
		registerShared(tx, on.StoreFacts, on.UpdatedAt)
	}
	return sharedTable.Get(tx, name)
}

// effective returns the store of a host with the usage and settings of its shared storage, if it has one.
func (s *Store) effective(r state.Reader) *Store {
	storage := sharedTable.Get(r, s.Name)
	if storage == nil {
		return s
	}
	e := *s
	e.PromisedGiB, e.Volumes = storage.PromisedGiB, storage.Volumes
	e.Disabled, e.DisabledReason = storage.Disabled, storage.DisabledReason
	if e.Problem == "" && e.Shared != storage.Shared {
		e.Problem = "the host reaches other storage than the store has: check its mount or pool, and that of the " +
			"first host with this store"
	}
	return &e
}

// reachesStorage reports whether a host is up, and the storage of a shared store has answered it.
func reachesStorage(r state.Reader, h structs.HostID, name string) bool {
	storage := sharedTable.Get(r, name)
	return storage != nil && reachable(r, h, name) && GetStore(r, h, name).Shared == storage.Shared
}

// sharedWorker returns the store of the host with the fewest engines among those that reach a shared
// store, or nil.
func sharedWorker(r state.Reader, name string) *Store {
	for s := range storeTable.Scan(r, "shared", name) {
		if reachesStorage(r, s.HostID, name) {
			return s
		}
	}
	return nil
}

// Pools iterates over the places for volumes: the stores that hosts have for themselves, and each
// shared store once. A shared store is down if no host reaches it.
func Pools(r state.Reader) iter.Seq[*Store] {
	return func(yield func(*Store) bool) {
		for storage := range sharedTable.All(r) {
			s := *storage
			if on := sharedWorker(r, s.Name); on != nil {
				s.Zone = on.Zone
			} else {
				s.DownAt = s.UpdatedAt
			}
			if !yield(&s) {
				return
			}
		}
		for s := range Stores(r) {
			if sharedTable.Get(r, s.Name) == nil && !yield(s) {
				return
			}
		}
	}
}

// CutOff iterates over the stores of hosts that cannot use a shared store, although they have it
// or its volumes.
func CutOff(r state.Reader) iter.Seq[*Store] {
	return func(yield func(*Store) bool) {
		for s := range Stores(r) {
			if e := s.effective(r); e != s && e.Problem != "" && (e.DownAt == 0 || e.Missing) && !yield(e) {
				return
			}
		}
	}
}

// Pools returns the stores that have the data of a volume.
func (v *Volume) Pools(r state.Reader) (stores []*Store) {
	if v.Shared != "" {
		return []*Store{sharedTable.Get(r, v.Store)}
	}
	for _, c := range v.Copies {
		if s := GetStore(r, c.HostID, v.Store); s != nil {
			stores = append(stores, s)
		}
	}
	return stores
}

// accountShared books two states of a volume in a shared store. Either may be nil.
func accountShared(tx *state.Txn, before, after *Volume) {
	book := func(v, other *Volume, sign int64) {
		if v == nil || v.Shared == "" {
			return
		}
		stays := other != nil && other.Shared != ""
		if !stays || other.PromisedGiB() != v.PromisedGiB() {
			s := *sharedTable.Get(tx, v.Store)
			s.PromisedGiB, s.Volumes = s.PromisedGiB+sign*v.PromisedGiB(), s.Volumes+sign
			sharedTable.Put(tx, &s)
		}
		if on := GetStore(tx, v.Engine, v.Store); on != nil && (!stays || other.Engine != v.Engine) {
			s := *on
			s.Volumes = max(s.Volumes+sign, 0) // the host may have been deleted and have joined again
			storeTable.Put(tx, &s)
		}
	}
	book(before, after, -1)
	book(after, before, 1)
}

// sharedEngine returns the host for the jobs of a volume in a shared store. That is one of its guests'
// hosts where possible, because a snapshot may have to see their writes.
func (v *Volume) sharedEngine(r state.Reader, guests []structs.HostID) structs.HostID {
	up := func(h structs.HostID) bool { return reachesStorage(r, h, v.Store) }
	guest := slices.IndexFunc(guests, up)
	switch busy := len(v.Jobs) > 0 && v.Jobs[0].Writes(); {
	case up(v.Engine) && (guest < 0 || busy || slices.Contains(guests, v.Engine)):
		return v.Engine
	case guest >= 0:
		return guests[guest]
	}
	if s := sharedWorker(r, v.Store); s != nil {
		return s.HostID
	}
	return v.Engine
}

// checkSharedType refuses a type for a volume in a shared store that does not match it.
func (v *Volume) checkSharedType(r state.Reader, t *Type) error {
	s, zones := sharedTable.Get(r, v.Store), t.Zones()
	if t.Unmet(s) != "" || t.copies(s) > 1 || len(zones) > 0 && !slices.Contains(zones, v.Zone) {
		return errMustMove(v, t)
	}
	return nil
}
