package placement

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func subset(t *rapid.T, oneIn int, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !rarely(t, oneIn) })
}

func rarely(t *rapid.T, oneIn int) bool {
	return rapid.Uint64().Draw(t, "chance")%uint64(oneIn) == uint64(oneIn-1)
}

func drawProviders(t *rapid.T) (all []*providers.View) {
	for i := range rapid.IntRange(2, 5).Draw(t, "providers") {
		id := structs.ProviderID(fmt.Sprint("p", i))
		v := &providers.View{RootID: id, Used: map[string]int64{}, Provider: providers.Provider{ID: id,
			Traits: subset(t, 2, "T", "U", providers.TraitSharing), Aggregates: subset(t, 2, "a", "b"),
			Inventories: map[string]instances.Inventory{}}}
		if parent := rapid.IntRange(-1, i-1).Draw(t, "parent"); parent >= 0 {
			v.ParentID, v.RootID = all[parent].ID, all[parent].RootID
		}
		for _, class := range []string{"X", "Y"} {
			if !rarely(t, 4) {
				v.Inventories[class] = instances.Inventory{Total: rapid.Int64Range(2, 5).Draw(t, "total"), Ratio: 1,
					MinUnit: 1, MaxUnit: 3, StepSize: rapid.SampledFrom([]int64{1, 1, 1, 2}).Draw(t, "step")}
				v.Used[class] = rapid.Int64Range(0, 1).Draw(t, "used")
			}
		}
		all = append(all, v)
	}
	return all
}

func drawCondition(t *rapid.T, names ...string) Condition {
	c := Condition{NoneOf: subset(t, 12, names...)}
	for range 2 {
		if some := subset(t, 8, names...); len(some) > 0 {
			c.AnyOf = append(c.AnyOf, some)
		}
	}
	return c
}

func drawQuery(t *rapid.T) Query {
	q := Query{Isolate: rarely(t, 3), Flat: rarely(t, 5), RootTraits: drawCondition(t, "T")}
	for _, suffix := range rapid.SampledFrom([][]string{{""}, {"1"}, {"", "1"}, {"1", "2"}, {"2", "", "1"}}).Draw(t, "g") {
		g := Group{Suffix: suffix, Resources: map[string]int64{}, Traits: drawCondition(t, "T", "U"),
			Aggregates: drawCondition(t, "a", "b")}
		classes := rapid.SampledFrom([][]string{{"X"}, {"Y"}, {"X", "Y"}}).Draw(t, "classes")
		if suffix == "2" && rarely(t, 2) {
			q.SameSubtree, classes = [][]string{{"1", "2"}}, classes[1:]
		}
		for _, class := range classes {
			g.Resources[class] = rapid.Int64Range(1, 2).Draw(t, "amount")
		}
		if rarely(t, 8) {
			g.InTree = "p2"
		}
		q.Groups = append(q.Groups, g)
	}
	return q
}

// pick gives a group, or one class of the group without a suffix, to a provider.
type pick struct {
	group     *Group
	resources map[string]int64
	provider  *providers.View
}

// oracle tries every assignment of providers under every root, and checks each one as a whole.
type oracle struct {
	Query
	all []*providers.View
}

func (o oracle) candidates() map[string]bool {
	assignments := [][]pick{nil}
	extend := func(g *Group, resources map[string]int64) {
		var next [][]pick
		for _, picks := range assignments {
			for _, v := range o.all {
				next = append(next, append(slices.Clip(picks), pick{g, resources, v}))
			}
		}
		assignments = next
	}
	for i, g := range o.Groups {
		if g.Suffix != "" {
			extend(&o.Groups[i], g.Resources)
			continue
		}
		for class, n := range g.Resources {
			extend(&o.Groups[i], map[string]int64{class: n})
		}
	}
	out := map[string]bool{}
	for _, picks := range assignments {
		c := candidateOf(picks)
		if o.validTogether(picks, c) && slices.ContainsFunc(o.all, func(root *providers.View) bool {
			return root.ID == root.RootID && o.RootTraits.metBy(root.Traits) &&
				!slices.ContainsFunc(picks, func(p pick) bool { return !o.validUnder(root, p) })
		}) {
			out[fmt.Sprint(c)] = true
		}
	}
	return out
}

func candidateOf(picks []pick) Candidate {
	c := Candidate{map[structs.ProviderID]map[string]int64{}, map[string][]structs.ProviderID{}}
	for _, p := range picks {
		ids := append(c.Mappings[p.group.Suffix], p.provider.ID)
		slices.Sort(ids)
		c.Mappings[p.group.Suffix] = slices.Compact(ids)
		for class, n := range p.resources {
			if c.Allocations[p.provider.ID] == nil {
				c.Allocations[p.provider.ID] = map[string]int64{}
			}
			c.Allocations[p.provider.ID][class] += n
		}
	}
	return c
}

func (o oracle) get(id structs.ProviderID) *providers.View {
	if i := slices.IndexFunc(o.all, func(v *providers.View) bool { return v.ID == id }); i >= 0 {
		return o.all[i]
	}
	return nil
}

func (o oracle) validUnder(root *providers.View, p pick) bool {
	v, g, own := p.provider, p.group, p.provider.RootID == root.ID
	shared := v.Shares() && slices.ContainsFunc(o.all, func(m *providers.View) bool {
		return m.RootID == root.ID && overlap(m.Aggregates, v.Aggregates)
	})
	tree := o.get(g.InTree)
	if !own && !shared || g.InTree != "" && (tree == nil || tree.RootID != v.RootID) {
		return false
	}
	if g.Suffix != "" {
		return g.Traits.metBy(v.Traits) && g.Aggregates.metBy(v.Aggregates)
	}
	return (own || g.InTree == "") && !g.Aggregates.hasForbidden(slices.Concat(v.Aggregates, root.Aggregates)) &&
		(g.Aggregates.metBy(v.Aggregates) || own && g.Aggregates.metBy(root.Aggregates))
}

func (o oracle) validTogether(picks []pick, c Candidate) bool {
	for _, p := range picks {
		for class, n := range p.resources {
			inv, sum := p.provider.Inventories[class], c.Allocations[p.provider.ID][class]
			if sum > inv.MaxUnit || sum+p.provider.Used[class] > inv.Total || n%inv.StepSize != 0 {
				return false
			}
		}
		var traits []string
		for _, other := range picks {
			if other.group == p.group {
				traits = append(traits, other.provider.Traits...)
			}
			same := other.provider == p.provider
			if o.Flat && !same && other.provider.RootID == p.provider.RootID ||
				o.Isolate && same && other.group != p.group && other.group.Suffix != "" && p.group.Suffix != "" {
				return false
			}
		}
		if !p.group.Traits.metBy(traits) {
			return false
		}
	}
	if o.SameSubtree == nil {
		return true
	}
	one, two := c.Mappings["1"][0], c.Mappings["2"][0]
	return o.under(one, two) || o.under(two, one)
}

func (o oracle) under(id, top structs.ProviderID) bool {
	return id == top || id != "" && o.under(o.get(id).ParentID, top)
}

func TestCandidatesEqualThoseOfTheOracle(t *testing.T) {
	t.Parallel()
	queries, answered := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		all := drawProviders(t)
		for range 10 {
			q := drawQuery(t)
			found, err := findCandidates(context.Background(), all, q, maxSteps)
			require.NoError(t, err)
			var got []string
			for _, c := range found {
				got = append(got, fmt.Sprint(c))
			}
			require.ElementsMatch(t, slices.Collect(maps.Keys(oracle{q, all}.candidates())), got)

			q.Limit = 2
			first, err := findCandidates(context.Background(), all, q, maxSteps)
			require.NoError(t, err)
			require.Equal(t, found[:min(2, len(found))], first)
			queries, answered = queries+1, answered+min(1, len(found))
		}
	})
	require.Greater(t, answered, queries/10, "too few queries have candidates")
}

func TestCandidateSearchIsBounded(t *testing.T) {
	t.Parallel()
	all, q := []*providers.View{{RootID: "root", Provider: providers.Provider{ID: "root"}}}, Query{}
	for i := range 20 {
		all = append(all, &providers.View{RootID: "root", Provider: providers.Provider{ParentID: "root",
			ID: structs.ProviderID(fmt.Sprint(i)), Inventories: map[string]instances.Inventory{
				"X": {Total: 1, MinUnit: 1, MaxUnit: 1, StepSize: 1, Ratio: 1}}}})
		q.Groups = append(q.Groups, Group{Suffix: fmt.Sprint(i), Resources: map[string]int64{"X": 1}})
	}
	_, err := findCandidates(t.Context(), all, q, 1_000_000)
	require.ErrorContains(t, err, "too many combinations")

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = findCandidates(ended, all, q, maxSteps)
	require.ErrorIs(t, err, context.Canceled)

	q.Limit = 10
	found, err := findCandidates(t.Context(), all, q, 1_000_000)
	require.NoError(t, err)
	require.Len(t, found, 10)
}
