package providers

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Need is a part of a flavor's extra classes that one provider must supply.
type Need struct {
	Amounts             []instances.Allocation // without providers
	Required, Forbidden []string               // traits of the provider
	OnHost              bool                   // the provider must be the host itself
	Isolated            bool                   // no other isolated need may have the same provider
}

// maxChoices bounds the combinations that Pool.Choose tries for one host.
const maxChoices = 1000

// Pool chooses providers for the extra classes of instances. The scheduler and the plan applier both
// use it, so they agree. It must be used by one goroutine at a time, on a state that does not change.
type Pool struct {
	reader  state.Reader
	sharing map[structs.ProviderID][]*Provider // by the roots that they share with
	planned map[inventoryKey]int64
}

type inventoryKey struct {
	provider structs.ProviderID
	class    string
}

// NewPool returns a pool for a state.
func NewPool(r state.Reader) *Pool {
	p := &Pool{reader: r, sharing: map[structs.ProviderID][]*Provider{}, planned: map[inventoryKey]int64{}}
	for s := range providerTable.Scan(r, "sharing") {
		seen := map[structs.ProviderID]bool{rootOf(r, s): true}
		add := func(root structs.ProviderID) {
			if !seen[root] {
				seen[root], p.sharing[root] = true, append(p.sharing[root], s)
			}
		}
		for _, uuid := range s.Aggregates {
			for member := range providerTable.Scan(r, "aggregate", uuid) {
				add(rootOf(r, member))
			}
		}
		for a := range instances.Aggregates(r) {
			if slices.Contains(s.Aggregates, a.UUID) {
				for _, id := range a.Hosts {
					add(structs.ProviderID(id))
				}
			}
		}
	}
	return p
}

// Plan counts allocations as used in later calls of Choose.
func (p *Pool) Plan(list []instances.Allocation) {
	for _, a := range list {
		p.planned[inventoryKey{a.ProviderID, a.Class}] += a.Amount
	}
}

// Choose returns allocations that meet the needs of an instance on a host, or an error that says why
// the host cannot meet them. It prefers the host, then its child providers, then sharing providers.
// The instance's own allocations on that host, or on a host that it is evacuated from, count as free.
func (p *Pool) Choose(h *instances.Host, id structs.InstanceID, needs []Need) ([]instances.Allocation, error) {
	host := &Provider{ID: structs.ProviderID(h.ID), OfHost: true, Traits: h.Traits}
	if h.Adjustment != nil {
		host.Inventories = h.Adjustment.Inventories
	}
	c := choice{pool: p, unmet: len(needs),
		providers: slices.Concat([]*Provider{host}, descendants(p.reader, host.ID), p.sharing[host.ID])}
	for _, n := range needs {
		for _, a := range n.Amounts {
			if !slices.ContainsFunc(c.providers, func(p *Provider) bool { return p.Inventories[a.Class].Total > 0 }) {
				return nil, errors.New("the host does not have the resource class " + a.Class)
			}
		}
	}
	for claim := range instances.Claims(p.reader, id) {
		if claim.HostID == h.ID || isEvacuated(p.reader, id, claim.HostID) {
			c.own = append(c.own, claim.Extras.Allocations()...)
		}
	}
	needs = c.hardestFirst(needs)
	if out, ok := c.meet(needs, nil, nil); ok {
		return out, nil
	}
	if c.tries > maxChoices {
		return nil, fmt.Errorf("none of the first %d combinations of its resource providers fits", maxChoices)
	}
	a := needs[len(needs)-c.unmet].Amounts[0]
	return nil, fmt.Errorf("needs %d %s, and no suitable resource provider of the host can allocate that", a.Amount,
		a.Class)
}

func isEvacuated(r state.Reader, id structs.InstanceID, from structs.HostID) bool {
	ins := instances.GetInstance(r, id)
	if ins == nil {
		return false
	}
	op := instances.GetOperation(r, ins.OperationID)
	return op != nil && op.Kind == instances.OpEvacuate && op.SourceID == from
}

// choice is a search of Pool.Choose.
type choice struct {
	pool      *Pool
	providers []*Provider
	own       []instances.Allocation
	tries     int
	unmet     int // the fewest needs that any attempt has left
}

// hardestFirst sorts needs by the number of providers that could meet them, so that no other need
// takes the only provider of one.
func (c *choice) hardestFirst(needs []Need) []Need {
	suitable := func(n Need) (count int) {
		for _, p := range c.providers {
			if _, fits := c.add(nil, p, &n); fits && n.accepts(p) {
				count++
			}
		}
		return count
	}
	return slices.SortedStableFunc(slices.Values(needs), func(a, b Need) int { return suitable(a) - suitable(b) })
}

// meet returns taken with allocations for the needs. isolated has the providers of isolated needs.
func (c *choice) meet(needs []Need, taken []instances.Allocation, isolated []*Provider) ([]instances.Allocation, bool) {
	if len(needs) == 0 {
		return taken, true
	}
	c.unmet = min(c.unmet, len(needs))
	n := &needs[0]
	for _, p := range c.providers {
		if !n.accepts(p) || n.Isolated && slices.Contains(isolated, p) {
			continue
		}
		next, ok := c.add(taken, p, n)
		if !ok {
			continue
		}
		if c.tries++; c.tries > maxChoices {
			break
		}
		others := isolated
		if n.Isolated {
			others = append(slices.Clip(isolated), p)
		}
		if out, ok := c.meet(needs[1:], next, others); ok {
			return out, true
		}
	}
	return nil, false
}

func (n *Need) accepts(p *Provider) bool {
	has := func(trait string) bool { return slices.Contains(p.Traits, trait) }
	return (p.OfHost || !n.OnHost) && !slices.ContainsFunc(n.Forbidden, has) &&
		!slices.ContainsFunc(n.Required, func(trait string) bool { return !has(trait) })
}

// add returns a copy of taken with the amounts of a need from a provider, if they fit.
func (c *choice) add(taken []instances.Allocation, p *Provider, n *Need) ([]instances.Allocation, bool) {
	taken = slices.Clone(taken)
	for _, a := range n.Amounts {
		inv, ok := p.Inventories[a.Class]
		if !ok || !inv.Allows(a.Amount) {
			return nil, false
		}
		a.ProviderID = p.ID
		if i := slices.IndexFunc(taken, a.SameInventory); i >= 0 {
			a.Amount += taken[i].Amount
			taken[i] = a
		} else {
			taken = append(taken, a)
		}
		used := instances.GetProviderUsage(c.pool.reader, p.ID).Used[a.Class]
		used += c.pool.planned[inventoryKey{p.ID, a.Class}]
		for _, own := range c.own {
			if own.SameInventory(a) {
				used -= own.Amount
			}
		}
		if !inv.Fits(used, a.Amount) {
			return nil, false
		}
	}
	return taken, true
}
