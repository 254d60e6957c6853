package volume

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of stores, which the API shows as services, hosts and pools.
var (
	RuleListServices     = Policy.Define("volume_extension:services:index", admin)
	RuleUpdateService    = Policy.Define("volume_extension:services:update", admin)
	RuleFreeze           = Policy.Define("volume:freeze_host", admin)
	RuleThaw             = Policy.Define("volume:thaw_host", admin)
	RuleListHosts        = Policy.Define("volume_extension:hosts", admin)
	RuleListPools        = Policy.Define("scheduler_extension:scheduler_stats:get_pools", admin)
	RuleShowCapabilities = Policy.Define("volume_extension:capabilities", admin)
)

// storeNamed returns the store with the name of a service or pool, or nil.
func storeNamed(rd state.Reader, name string) *volumes.Store {
	for store := range volumes.Pools(rd) {
		if store.Service() == name || store.Pool() == name {
			return store
		}
	}
	return nil
}

// stores returns all stores, ordered by their names as services.
func (s *Service) stores(ctx context.Context, caller policy.Caller,
	rule *policy.Rule) (state.Reader, []*volumes.Store, error) {
	rd, err := s.read(ctx, caller, rule)
	if err != nil {
		return nil, nil, err
	}
	return rd, slices.SortedFunc(volumes.Pools(rd), func(a, b *volumes.Store) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Name, b.Name))
	}), nil
}

// Services returns all stores.
func (s *Service) Services(ctx context.Context, caller policy.Caller) ([]*volumes.Store, error) {
	_, all, err := s.stores(ctx, caller, RuleListServices)
	return all, err
}

// Hosts is Services with the rule of hosts.
func (s *Service) Hosts(ctx context.Context, caller policy.Caller) ([]*volumes.Store, error) {
	_, all, err := s.stores(ctx, caller, RuleListHosts)
	return all, err
}

// Pools returns the stores that take new volumes. A type, by id or name, selects those that match
// its extra specs; "" selects all.
func (s *Service) Pools(ctx context.Context, caller policy.Caller, typeRef string) ([]*volumes.Store, error) {
	rd, all, err := s.stores(ctx, caller, RuleListPools)
	if err != nil {
		return nil, err
	}
	t := visibleType(rd, caller, typeRef)
	return slices.DeleteFunc(all, func(store *volumes.Store) bool {
		return !Working(store) || store.Disabled || typeRef != "" && (t == nil || t.Unmet(store) != "")
	}), nil
}

// Working reports whether the host of a store is up and reports no problem with it.
func Working(store *volumes.Store) bool { return store.DownAt == 0 && store.Problem == "" }

// Capabilities returns the store with the name of a service or pool.
func (s *Service) Capabilities(ctx context.Context, caller policy.Caller, name string) (*volumes.Store, error) {
	return s.findStore(ctx, caller, RuleShowCapabilities, name)
}

func (s *Service) findStore(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	name string) (*volumes.Store, error) {
	rd, err := s.read(ctx, caller, rule)
	if err != nil {
		return nil, err
	}
	if store := storeNamed(rd, name); store != nil {
		return store, nil
	}
	return nil, volumes.NotFound("Service", name)
}

// DisableService keeps new volumes out of the store with the name of a service, or lets them in
// again. Services and hosts have their own rules for it.
func (s *Service) DisableService(ctx context.Context, caller policy.Caller, rule *policy.Rule, name string,
	disabled bool, reason string) error {
	store, err := s.findStore(ctx, caller, rule, name)
	if err != nil {
		return err
	}
	return propose(ctx, s, volumes.StoreDisable, &volumes.StoreDisableRequest{HostID: store.HostID, Name: store.Name,
		Disabled: disabled, Reason: reason})
}

// FreezeService freezes and disables the store with the name of a service, or thaws and enables it.
func (s *Service) FreezeService(ctx context.Context, caller policy.Caller, name string, frozen bool) error {
	rule, reason := RuleThaw, ""
	if frozen {
		rule, reason = RuleFreeze, "frozen"
	}
	store, err := s.findStore(ctx, caller, rule, name)
	switch {
	case structs.IsKind(err, structs.KindNotFound):
		return invalidInput("No service found with host %s.", name)
	case err != nil:
		return err
	case store.Frozen == frozen:
		return invalidInput("No service could be changed: frozen in %s must be %s.", name, policy.Flag(!frozen))
	}
	return propose(ctx, s, volumes.StoreDisable, &volumes.StoreDisableRequest{HostID: store.HostID, Name: store.Name,
		Disabled: frozen, Reason: reason, Frozen: &frozen})
}

// checkThawed refuses a change of a volume, or of its snapshots, in a frozen store.
func checkThawed(rd state.Reader, id structs.VolumeID) error {
	if v := volumes.GetVolume(rd, id); v != nil && v.InFrozenStore(rd) {
		return invalidInput("Modification operations are not allowed on frozen storage backends.")
	}
	return nil
}

// Usage is what a store holds.
type Usage struct{ Volumes, VolumeGiB, Snapshots, SnapshotGiB int64 }

// HostUsage returns what the store with the name of a service holds for each project, and for "" in all.
func (s *Service) HostUsage(ctx context.Context, caller policy.Caller,
	name string) (map[structs.ProjectID]Usage, error) {
	store, err := s.findStore(ctx, caller, RuleListHosts, name)
	if err != nil {
		return nil, err
	}
	rd, used := s.core.Stale(), map[structs.ProjectID]Usage{"": {}}
	for v := range volumes.Volumes(rd) {
		if !store.Holds(v) {
			continue
		}
		for _, project := range []structs.ProjectID{"", v.ProjectID} {
			u := used[project]
			u.Volumes, u.VolumeGiB = u.Volumes+1, u.VolumeGiB+v.SizeGiB
			for snapshot := range volumes.VolumeSnapshots(rd, v.ID) {
				u.Snapshots, u.SnapshotGiB = u.Snapshots+1, u.SnapshotGiB+snapshot.SizeGiB
			}
			used[project] = u
		}
	}
	return used, nil
}

// Zones returns the availability zones that have stores, each with whether one of them is enabled.
func (s *Service) Zones(ctx context.Context, caller policy.Caller) (map[string]bool, error) {
	rd, err := s.read(ctx, caller, RuleAnyUser)
	if err != nil {
		return nil, err
	}
	zones := map[string]bool{}
	for store := range volumes.Stores(rd) {
		zones[store.Zone] = zones[store.Zone] || !store.Disabled
	}
	return zones, nil
}
