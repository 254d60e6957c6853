package volumes

import (
	"cmp"
	"iter"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Overcommit is how many times its size a store promises to volumes, which take room only as they
// are written. It is the default of Cinder's max_over_subscription_ratio.
const Overcommit = 20

// StoreInfo is what a store reports about itself.
type StoreInfo struct {
	Kind     string `codec:"k"` // local, ceph, nfs or fake
	TotalGiB int64  `codec:"t"`
	FreeGiB  int64  `codec:"f"` // without the reserve
	// Replicates says that a volume can have copies on several hosts.
	Replicates bool `codec:"r,omitempty"`
	// Shared identifies storage that all hosts with the store reach directly. It is "" for a store
	// that keeps its data on the host.
	Shared string `codec:"sh,omitempty"`
}

// StoreFacts are what a host reports about one of its stores.
type StoreFacts struct {
	Name string `codec:"n"`
	StoreInfo
	Copies int `codec:"c,omitempty"` // of a volume whose type does not say; 0 is 1
	// Problem says why the store takes no new volumes; "" if it does.
	Problem string `codec:"p,omitempty"`
}

// Near reports whether two reports differ at most by a little free space, which is not worth an entry
// of the log.
func (f StoreFacts) Near(other StoreFacts) bool {
	change := max(f.FreeGiB, other.FreeGiB) - min(f.FreeGiB, other.FreeGiB)
	f.FreeGiB = other.FreeGiB
	return f == other && change*20 <= other.FreeGiB
}

// Store is a place for volumes on a host, or storage that hosts share. The API shows it as a service
// with one pool.
type Store struct {
	structs.Meta
	StoreFacts
	HostID structs.HostID `codec:"h"`
	Host   string         `codec:"hn"`
	Zone   string         `codec:"z"`
	// Missing says that the host no longer reports the store.
	Missing bool `codec:"miss,omitempty"`
	// DownAt is since when the host is down or the store is missing; 0 while it is up.
	DownAt         structs.Time `codec:"down,omitempty"`
	Disabled       bool         `codec:"dis,omitempty"`
	DisabledReason string       `codec:"why,omitempty"`
	// Frozen makes the API refuse to delete the store's volumes, and to take or delete their snapshots.
	Frozen bool `codec:"frz,omitempty"`
	// Outdated says that the host's agent can neither read kept disks nor set a copy aside.
	Outdated bool `codec:"old,omitempty" since:"19"`
	// PromisedGiB and Volumes count the copies in the store.
	PromisedGiB int64        `codec:"pr"`
	Volumes     int64        `codec:"nv"`
	UpdatedAt   structs.Time `codec:"updated"`
}

// Service returns the name of the store as a service of the API.
func (s *Store) Service() string { return s.Host + "@" + s.Name }

// Pool returns the name of the store as a pool of the API.
func (s *Store) Pool() string { return s.Service() + "#" + s.Name }

// Holds reports whether a store of Pools has a volume, or a copy of it.
func (s *Store) Holds(v *Volume) bool {
	return v.Store == s.Name && (s.HostID == "" || v.CopyOn(s.HostID) != nil)
}

// InFrozenStore reports whether a frozen store holds the volume.
func (v *Volume) InFrozenStore(r state.Reader) bool {
	frozen := func(s *Store) bool { return s != nil && s.Frozen }
	return frozen(sharedTable.Get(r, v.Store)) ||
		slices.ContainsFunc(v.Copies, func(c Copy) bool { return frozen(GetStore(r, c.HostID, v.Store)) })
}

// Capabilities returns the values that extra specs are compared with.
func (s *Store) Capabilities() map[string]string {
	protocol := cmp.Or(map[string]string{"ceph": "ceph", "nfs": "NFS"}[s.Kind], "nbd")
	return map[string]string{"volume_backend_name": s.Name, "pool_name": s.Name, "vendor_name": "Kilonova",
		"storage_protocol": protocol, "multiattach": "True", "thin_provisioning_support": "True",
		"thick_provisioning_support": "False", "online_extend_support": "True", "replication_enabled": "False",
		"total_capacity_gb": strconv.FormatInt(s.TotalGiB, 10), "free_capacity_gb": strconv.FormatInt(s.FreeGiB, 10)}
}

func (s *Store) hasRoom(gib int64) bool {
	return gib <= s.FreeGiB*Overcommit && s.PromisedGiB+gib <= s.TotalGiB*Overcommit
}

var storeTable = state.NewTable("volume_stores", func(v *Store) []string { return []string{string(v.HostID), v.Name} },
	state.NewIndex("shared", func(v *Store, keys *state.Keys) {
		if v.Shared != "" {
			keys.Add(v.Name, state.Ascending(v.Volumes))
		}
	}),
	state.NewIndex("load", func(v *Store, keys *state.Keys) {
		if v.Shared == "" {
			keys.Add(state.Ascending(v.PromisedGiB << 16 / max(v.TotalGiB, 1)))
		}
	}),
	state.NewIndex("down", func(v *Store, keys *state.Keys) {
		if v.DownAt != 0 {
			keys.Add()
		}
	}))

// GetStore returns a store of a host, or nil.
func GetStore(r state.Reader, h structs.HostID, name string) *Store {
	return storeTable.Get(r, string(h), name)
}

// Stores iterates over the stores of all hosts.
func Stores(r state.Reader) iter.Seq[*Store] { return storeTable.All(r) }

// HostStores iterates over the stores of a host.
func HostStores(r state.Reader, h structs.HostID) iter.Seq[*Store] {
	return storeTable.Scan(r, "id", string(h))
}

// reachable reports whether a host is up and has the store. It may be given jobs even if the store has a
// problem, which may pass.
func reachable(r state.Reader, h structs.HostID, name string) bool {
	s := GetStore(r, h, name)
	return s != nil && s.DownAt == 0
}

// HasStore reports whether a host offers a store, even one that does not work.
func HasStore(r state.Reader, h structs.HostID) bool {
	for s := range HostStores(r, h) {
		if !s.Missing {
			return true
		}
	}
	return false
}

// CanConnect reports whether guests on a host can use the volumes of a store; "" is any store.
func CanConnect(r state.Reader, h structs.HostID, name string) bool {
	for s := range HostStores(r, h) {
		if (name == "" || s.Name == name) && !s.Missing && s.effective(r).Problem == "" {
			return true
		}
	}
	return false
}

// Connectivity follows what CanConnect reads, for a cache. The zero value has seen an empty state.
type Connectivity struct{ own, shared state.Follower[Store] }

// Changed reports whether CanConnect may answer differently for r than for the state of the last call.
func (c *Connectivity) Changed(r state.Reader) (changed bool) {
	for _, changes := range []iter.Seq2[*Store, *Store]{state.Changes(storeTable, r, &c.own),
		state.Changes(sharedTable, r, &c.shared)} {
		for old, now := range changes {
			if changed = changed || old == nil || now == nil || old.Missing != now.Missing ||
				old.Problem != now.Problem || old.Shared != now.Shared; changed {
				break
			}
		}
	}
	return changed
}

// accountStores books the copies of two states of a volume. Either may be nil.
func accountStores(tx *state.Txn, before, after *Volume) {
	if before != nil && after != nil && before.PromisedGiB() == after.PromisedGiB() &&
		slices.Equal(before.Copies, after.Copies) && before.Store == after.Store {
		return
	}
	book := func(v *Volume, sign int64) {
		for _, c := range v.Copies {
			if old := GetStore(tx, c.HostID, v.Store); old != nil {
				s := *old
				s.PromisedGiB, s.Volumes = s.PromisedGiB+sign*v.PromisedGiB(), s.Volumes+sign
				storeTable.Put(tx, &s)
			}
		}
	}
	if before != nil {
		book(before, -1)
	}
	if after != nil {
		book(after, 1)
	}
}

// StoreDisableRequest keeps new volumes out of a store, or lets them in again. A shared store has no
// HostID.
type StoreDisableRequest struct {
	HostID   structs.HostID `codec:"h"`
	Name     string         `codec:"n"`
	Disabled bool           `codec:"d"`
	Reason   string         `codec:"r,omitempty"`
	Frozen   *bool          `codec:"f,omitempty"` // nil keeps it
}

// StoreDisable disables or enables a store.
var StoreDisable = fsm.RegisterOnce(311, "volume-store-disable",
	func(tx *state.Txn, r *StoreDisableRequest) (fsm.None, error) {
		table, old := storeTable, GetStore(tx, r.HostID, r.Name)
		if r.HostID == "" {
			table, old = sharedTable, sharedTable.Get(tx, r.Name)
		}
		if old == nil {
			return fsm.None{}, NotFound("Service", r.Name)
		}
		s := *old
		s.Disabled, s.DisabledReason = r.Disabled, r.Reason
		if r.Frozen != nil {
			s.Frozen = *r.Frozen
		}
		table.Put(tx, &s)
		return fsm.None{}, nil
	})
