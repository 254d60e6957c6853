package instances

import (
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Allocation is an amount of one resource class from one provider.
type Allocation struct {
	ProviderID structs.ProviderID `codec:"p"`
	Class      string             `codec:"c"`
	Amount     int64              `codec:"n"`
}

// SameInventory reports whether both allocations are of the same class and provider.
func (a Allocation) SameInventory(b Allocation) bool {
	return a.ProviderID == b.ProviderID && a.Class == b.Class
}

// Extra has the allocations of extra classes that an instance has with one flavor. They come from
// its host, from providers below the host and from providers that share with it.
type Extra struct {
	FlavorID      structs.FlavorID `codec:"f"`
	FlavorCreated structs.Time     `codec:"t"` // tells apart flavors that had the same id
	Allocations   []Allocation     `codec:"a"`
}

// Extras is like Holdings for extra classes. It is constant, and empty for most instances.
type Extras []Extra

// For returns the allocations for a flavor, or nil.
func (es Extras) For(f *Flavor) []Allocation {
	for _, e := range es {
		if e.FlavorID == f.ID && e.FlavorCreated == f.CreatedAt {
			return e.Allocations
		}
	}
	return nil
}

// With returns the extras with allocations for a flavor that has none. list may be empty.
func (es Extras) With(f *Flavor, list []Allocation) Extras {
	if len(list) == 0 || es.For(f) != nil {
		return es
	}
	return append(slices.Clip(es), Extra{f.ID, f.CreatedAt, list})
}

// Allocations returns the larger amount of each inventory, because the guest runs with one flavor
// at a time.
func (es Extras) Allocations() (out []Allocation) {
	for _, e := range es {
		for _, a := range e.Allocations {
			if i := slices.IndexFunc(out, a.SameInventory); i >= 0 {
				out[i].Amount = max(out[i].Amount, a.Amount)
			} else {
				out = append(out, a)
			}
		}
	}
	return out
}

// ProviderUsage is the sum of the allocations from a provider. The basic classes of a host are in
// its HostUsage instead, where the scheduler reads them.
type ProviderUsage struct {
	structs.Meta
	ProviderID structs.ProviderID `codec:"p"`
	Used       map[string]int64   `codec:"u,omitempty"`
	Generation uint64             `codec:"g"` // see ProviderGeneration
}

var providerUsageTable = state.NewTable("provider_usages", func(v *ProviderUsage) []string {
	return []string{string(v.ProviderID)}
})

// GetProviderUsage returns the usage of a provider.
func GetProviderUsage(r state.Reader, id structs.ProviderID) ProviderUsage {
	if u := providerUsageTable.Get(r, string(id)); u != nil {
		return *u
	}
	return ProviderUsage{ProviderID: id}
}

// DeleteProviderUsage removes the usage and the generation of a provider that is deleted.
func DeleteProviderUsage(t *state.Txn, id structs.ProviderID) {
	providerUsageTable.Delete(t, string(id))
}

// ProviderGeneration returns the number of changes of a provider. It is not a log index, because the
// commands of one entry share that. Claims count in HostUsage, which they write anyway.
func ProviderGeneration(r state.Reader, id structs.ProviderID) uint64 {
	return GetProviderUsage(r, id).Generation + GetHostUsage(r, structs.HostID(id)).Generation
}

// RaiseProviderGeneration counts a change of a provider.
func RaiseProviderGeneration(t *state.Txn, id structs.ProviderID) {
	u := GetProviderUsage(t, id)
	u.Generation++
	providerUsageTable.Put(t, &u)
}

// AddUsage adds n of a class to the usage of a provider. n is negative to release it.
func AddUsage(t *state.Txn, id structs.ProviderID, class string, n int64) {
	host := GetHostUsage(t, structs.HostID(id))
	if used := host.Used.field(class); used != nil && GetHost(t, host.HostID) != nil {
		*used += n
		hostUsageTable.Put(t, &host)
		return
	}
	u, used := GetProviderUsage(t, id), map[string]int64{}
	maps.Copy(used, u.Used)
	if used[class] += n; used[class] == 0 {
		delete(used, class)
	}
	u.Used = used
	providerUsageTable.Put(t, &u)
}

// countClaim accounts for the change of a claim from before to after, apart from its Resources. The
// caller stores u. A missing claim is an empty one.
func countClaim(t *state.Txn, u *HostUsage, before, after *Claim) {
	if before.Resources == after.Resources && len(before.Hardware) == len(after.Hardware) &&
		slices.Equal(before.Extras.Allocations(), after.Extras.Allocations()) {
		return
	}
	if settings.Reached(t, fsm.FormatPlacement) {
		u.Generation++
	}
	for _, a := range before.Extras.Allocations() {
		AddUsage(t, a.ProviderID, a.Class, -a.Amount)
	}
	for _, a := range after.Extras.Allocations() {
		AddUsage(t, a.ProviderID, a.Class, a.Amount)
		RaiseProviderGeneration(t, a.ProviderID)
	}
}
