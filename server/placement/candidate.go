package placement

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	// maxCandidates is the limit of a query that has none or a higher one.
	maxCandidates = 50_000
	// maxSteps bounds the work and the memory of one query. A step is about one check of a provider.
	maxSteps = 20_000_000
	// keepSteps is the cost of keeping one part of a candidate, which takes memory until it is sent.
	keepSteps = 50
)

// Query asks for allocation candidates.
type Query struct {
	Groups      []Group
	Isolate     bool       // groups with a suffix have different providers
	RootTraits  Condition  // of the root of the tree that is not there by sharing
	SameSubtree [][]string // lists of suffixes: one of their providers is at or above all others
	Flat        bool       // a candidate has at most one provider of each tree
	Limit       int        // 0 for none
}

// Candidate is one way to meet a query.
type Candidate struct {
	Allocations map[structs.ProviderID]map[string]int64
	Mappings    map[string][]structs.ProviderID // the providers of each group, by suffix; sorted
}

// Candidates returns the ways to meet a query, and the providers that their summaries describe.
// Unknown traits and classes are KindInvalid, and so is a query that takes too much work.
func (s Service) Candidates(ctx context.Context, caller policy.Caller,
	q Query) ([]Candidate, []*providers.View, error) {
	st, err := s.read(ctx, caller, RuleListCandidates)
	if err != nil {
		return nil, nil, err
	}
	if err := checkGroups(st, append(slices.Clip(q.Groups), Group{Traits: q.RootTraits})...); err != nil {
		return nil, nil, err
	}
	all := providers.All(st)
	found, err := findCandidates(ctx, all, q, maxSteps)
	if err != nil {
		return nil, nil, err
	}
	return found, summarized(all, found, q.Flat), nil
}

// summarized returns the providers of the candidates and, unless flat is set, the rest of their trees.
func summarized(all []*providers.View, found []Candidate, flat bool) []*providers.View {
	used, trees := map[structs.ProviderID]bool{}, map[structs.ProviderID]bool{}
	for _, c := range found {
		for id := range c.Allocations {
			used[id] = true
		}
	}
	for _, v := range all {
		trees[v.RootID] = trees[v.RootID] || used[v.ID]
	}
	return slices.DeleteFunc(all, func(v *providers.View) bool { return !used[v.ID] && (flat || !trees[v.RootID]) })
}

// slot is a part of a query that one provider meets: a group with a suffix, or one class of the group
// without.
type slot struct {
	group     *Group
	resources map[string]int64
	options   []*providers.View // for the current root
	chosen    *providers.View
}

type inventoryKey struct {
	provider *providers.View
	class    string
}

// search is the state of findCandidates.
type search struct {
	Query
	ctx      context.Context
	byID     map[structs.ProviderID]*providers.View
	slots    []slot // those without a suffix come first
	loose    int    // number of slots without a suffix
	taken    map[inventoryKey]int64
	seen     map[string]bool
	found    []Candidate
	steps    int // that remain
	nextLook int // value of steps at which the context is checked next
	err      error
}

// findCandidates returns the ways to meet a query with the given providers, tree by tree. The result
// depends only on the arguments. It fails after the given number of steps, or when ctx ends.
func findCandidates(ctx context.Context, all []*providers.View, q Query, steps int) ([]Candidate, error) {
	s := &search{Query: q, ctx: ctx, byID: map[structs.ProviderID]*providers.View{}, steps: steps, nextLook: steps,
		taken: map[inventoryKey]int64{}, seen: map[string]bool{}}
	s.Limit = min(cmp.Or(q.Limit, maxCandidates), maxCandidates)
	for i := range q.Groups {
		if g := &q.Groups[i]; g.Suffix != "" {
			s.slots = append(s.slots, slot{group: g, resources: g.Resources})
			continue
		}
		for _, class := range slices.Sorted(maps.Keys(q.Groups[i].Resources)) {
			one := slot{group: &q.Groups[i], resources: map[string]int64{class: q.Groups[i].Resources[class]}}
			s.slots = slices.Insert(s.slots, s.loose, one)
			s.loose++
		}
	}
	for _, v := range all {
		s.byID[v.ID] = v
	}
	reach := s.reachable(all)
	for _, root := range all {
		if root.ParentID == "" && s.spend(1+q.RootTraits.size()) && q.RootTraits.metBy(root.Traits) &&
			s.findOptions(root, reach[root.ID]) {
			s.fill(0)
		}
	}
	if s.err != nil {
		return nil, s.err
	}
	return s.found, nil
}

// spend counts work, and reports whether the search goes on.
func (s *search) spend(steps int) bool {
	if s.err != nil || len(s.found) >= s.Limit {
		return false
	}
	s.steps -= steps
	if s.steps < 0 {
		s.err = invalid("The request has too many combinations of resource providers. Use a lower limit, fewer " +
			"request groups, or in_tree.")
	} else if s.steps < s.nextLook {
		s.nextLook, s.err = s.steps-10_000, s.ctx.Err()
	}
	return s.err == nil
}

// reachable returns, by root, the providers of its tree and those that share with one of them.
func (s *search) reachable(all []*providers.View) map[structs.ProviderID][]*providers.View {
	out, members := map[structs.ProviderID][]*providers.View{}, map[string][]*providers.View{}
	for _, v := range all {
		out[v.RootID] = append(out[v.RootID], v)
		for _, a := range v.Aggregates {
			members[a] = append(members[a], v)
		}
	}
	for _, v := range all {
		if !v.Shares() {
			continue
		}
		served := map[structs.ProviderID]bool{v.RootID: true}
		for _, a := range v.Aggregates {
			for _, m := range members[a] {
				if s.spend(1) && !served[m.RootID] {
					served[m.RootID], out[m.RootID] = true, append(out[m.RootID], v)
				}
			}
		}
	}
	return out
}

// findOptions sets the options of all slots for a root, and reports whether each has some.
func (s *search) findOptions(root *providers.View, reach []*providers.View) bool {
	for i := range s.slots {
		one := &s.slots[i]
		one.options = one.options[:0]
		cost := 1 + len(one.resources) + one.group.Traits.size() + one.group.Aggregates.size()
		for _, v := range reach {
			if !s.spend(cost) {
				return false
			}
			if s.accepts(one, root, v) {
				one.options = append(one.options, v)
			}
		}
		if len(one.options) == 0 {
			return false
		}
	}
	return true
}

// accepts reports whether a provider can meet a slot, whatever the other slots have.
func (s *search) accepts(one *slot, root, v *providers.View) bool {
	g := one.group
	if tree := s.byID[g.InTree]; g.InTree != "" &&
		(tree == nil || tree.RootID != v.RootID || g.Suffix == "" && v.RootID != root.ID) {
		return false
	}
	if g.Suffix != "" {
		return g.metBy(v)
	}
	for class, n := range one.resources {
		if !fits(v, class, n) {
			return false
		}
	}
	// The aggregates of a root count for its whole tree.
	member := g.Aggregates.hasRequired(v.Aggregates) || v.RootID == root.ID && g.Aggregates.hasRequired(root.Aggregates)
	return member && !g.Aggregates.hasForbidden(v.Aggregates) && !g.Aggregates.hasForbidden(root.Aggregates) &&
		!g.Traits.hasForbidden(v.Traits)
}

// fill tries all options for the slots from i on.
func (s *search) fill(i int) {
	if i > 0 && i == s.loose && !s.hasLooseTraits() {
		return
	}
	if i == len(s.slots) {
		if !slices.ContainsFunc(s.SameSubtree, s.splitsSubtree) {
			s.keep()
		}
		return
	}
	one := &s.slots[i]
	for _, v := range one.options {
		if !s.spend(1 + i + len(one.resources)) {
			return
		}
		if one.chosen = v; s.collides(i) {
			continue
		}
		if s.take(one, 1) {
			s.fill(i + 1)
		}
		s.take(one, -1)
	}
}

// collides reports whether Isolate or Flat forbid the provider of slot i after the earlier ones.
func (s *search) collides(i int) bool {
	one := &s.slots[i]
	for j, earlier := range s.slots[:i] {
		if earlier.chosen == one.chosen {
			if s.Isolate && j >= s.loose {
				return true
			}
		} else if s.Flat && earlier.chosen.RootID == one.chosen.RootID {
			return true
		}
	}
	return false
}

// take adds the resources of a slot to those taken, or removes them if sign is -1. It reports whether
// the sums fit. As in Placement, min_unit and step_size apply to each group, not to the sum.
func (s *search) take(one *slot, sign int64) bool {
	ok := true
	for class, n := range one.resources {
		key, inv := inventoryKey{one.chosen, class}, one.chosen.Inventories[class]
		s.taken[key] += sign * n
		ok = ok && s.taken[key] <= inv.MaxUnit && one.chosen.Used[class]+s.taken[key] <= inv.Capacity()
	}
	return ok
}

// hasLooseTraits reports whether the providers of the group without a suffix have its required traits.
func (s *search) hasLooseTraits() bool {
	traits := s.slots[0].group.Traits
	if !s.spend(s.loose * traits.size()) {
		return false
	}
	return !slices.ContainsFunc(traits.AnyOf, func(names []string) bool {
		return !slices.ContainsFunc(s.slots[:s.loose], func(one slot) bool { return overlap(names, one.chosen.Traits) })
	})
}

// splitsSubtree reports whether none of the providers of the groups is at or above all others.
func (s *search) splitsSubtree(suffixes []string) bool {
	var chosen []*providers.View
	below := map[*providers.View]int{}
	for _, one := range s.slots[s.loose:] {
		if s.spend(len(suffixes)) && slices.Contains(suffixes, one.group.Suffix) {
			chosen = append(chosen, one.chosen)
			for v := one.chosen; v != nil && s.spend(1); v = s.byID[v.ParentID] {
				below[v]++
			}
		}
	}
	return !slices.ContainsFunc(chosen, func(v *providers.View) bool { return below[v] == len(chosen) })
}

// keep adds the chosen providers to the result, unless another root has led to the same candidate.
func (s *search) keep() {
	var key strings.Builder
	for _, one := range s.slots {
		key.WriteString(string(one.chosen.ID))
		key.WriteByte(0)
	}
	if !s.spend(len(s.slots)) || s.seen[key.String()] || !s.spend(keepSteps*len(s.slots)) {
		return
	}
	s.seen[key.String()] = true
	c := Candidate{map[structs.ProviderID]map[string]int64{}, map[string][]structs.ProviderID{}}
	for _, one := range s.slots {
		id, suffix := one.chosen.ID, one.group.Suffix
		if at, listed := slices.BinarySearch(c.Mappings[suffix], id); !listed {
			c.Mappings[suffix] = slices.Insert(c.Mappings[suffix], at, id)
		}
		for class, n := range one.resources {
			if c.Allocations[id] == nil {
				c.Allocations[id] = map[string]int64{}
			}
			c.Allocations[id][class] += n
		}
	}
	s.found = append(s.found, c)
}
