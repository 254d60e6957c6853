package scheduler

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestCustomFilters(t *testing.T) {
	t.Parallel()
	const licensed = `lookup(request.image_properties, "os_type", "") != "windows" ||
		contains(lookup(host.metadata, "license", []), "windows")
`
	w := newWorld()
	w.put(hostNo(1))
	w.aggregate(1, []*instances.Host{hostNo(1)}, "tier", "gold, silver")
	r := small(1)
	r.Flavor, r.ImageProps, r.ExtraSpecs = "m1.small", pairsOf([]string{"os_type", "windows"}), nil
	for expression, why := range map[string]string{
		`host.free_ram_mb - request.memory_mb >= 15360`:                       "",
		`host.free_ram_mb - request.memory_mb > 15360`:                        "the expression is false",
		`contains(host.metadata.tier, "silver") && host.zone == "nova"`:       "",
		`contains(host.traits, "COMPUTE_X") && host.attributes.rack == "r1"`:  "",
		`can(regex("^m1", request.flavor)) && host.cpu_allocation_ratio == 4`: "",

		`request.extra_specs["hw:x"] == "1"`:   "the expression fails: Own:1,20-28: Invalid index",
		`request.image_properties.os_type > 1`: "the expression fails",
		licensed:                               "the expression is false",
	} {
		w.settle(func(s *settings.ClusterSettings) { s.CustomFilters = map[string]string{"Own": expression} })
		p := w.scheduler(t, nil).Place([]Request{r})[0]
		if require.Equal(t, why == "", p.HostID != "", expression); why != "" {
			require.Equal(t, "Own", p.Explanation.Refused[0].Filter)
			require.Contains(t, p.Explanation.Refused[0].Example, "host-1: "+why)
		}
	}
	for variable, attributes := range customAttributes {
		for _, name := range attributes {
			w.settle(func(s *settings.ClusterSettings) {
				s.CustomFilters = map[string]string{"Own": variable + "." + name + " != null"}
			})
			require.NotEmpty(t, w.scheduler(t, nil).Place([]Request{r})[0].HostID, name)
		}
	}
}

func TestInvalidCustomFilters(t *testing.T) {
	t.Parallel()
	refuse := func(words string, filters map[string]string, listed ...string) {
		err := Validate(&settings.ClusterSettings{CustomFilters: filters, Filters: listed})
		require.ErrorContains(t, err, words)
		require.True(t, structs.IsKind(err, structs.KindInvalid))
	}
	for expression, words := range map[string]string{
		``:                   "Missing expression",
		`host.zone ==`:       `invalid custom filter "Own": Own:1,13`,
		`hots.zone == "a"`:   `unknown variable "hots" (want host or request)`,
		`host.ram > 1`:       `unknown attribute "ram" of host (want one of name, zone`,
		`host == 1`:          `unknown attribute "" of host`,
		`host.num_instances`: "neither true nor false",
		`null`:               "neither true nor false",
		`host.traits > 1`:    "number required",
		`file("x") == ""`:    `no function named "file"`,
	} {
		refuse(words, map[string]string{"Own": expression})
	}
	for _, name := range []string{"", "a b", "JsonFilter", "JobFilter"} {
		refuse("want a name", map[string]string{name: "true"})
	}
	refuse("always runs", map[string]string{"Own": "true"}, "Own")

	many := map[string]string{}
	for i := range maxCustomFilters {
		many[fmt.Sprint("f", i)] = "true"
	}
	all, err := filtersOf(&settings.ClusterSettings{CustomFilters: many, Filters: FilterNames()})
	require.NoError(t, err)
	require.Less(t, len(all), maxFilters)
	many["more"] = "true"
	refuse("17 custom filters (want at most 16)", many)
}

func TestCustomFiltersSeeOneSpellingOfAKey(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1))
	w.settle(func(s *settings.ClusterSettings) {
		s.CustomFilters = map[string]string{"Own": `request.image_properties.K == "normal" &&
			request.image_properties["\u00e9"] == "normal" && request.image_properties["\u00e8"] == "alone"`}
	})
	r := small(1)
	r.ImageProps = pairsOf([]string{"K", "normal", "\u212a", "Kelvin", "\u00e9", "normal", "e\u0301", "combining",
		"e\u0300", "alone"})
	require.NotEmpty(t, w.scheduler(t, nil).Place([]Request{r})[0].HostID)
}
