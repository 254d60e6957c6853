package api

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

// splitList splits a list at commas and trims its elements.
func splitList(text string) []string {
	out := strings.Split(text, ",")
	for i := range out {
		out[i] = strings.TrimSpace(out[i])
	}
	return out
}

// parseGroup parses the parameters resources, required, member_of and in_tree with a suffix.
func parseGroup(q url.Values, suffix string, v httpapi.Microversion) (g placement.Group, err error) {
	g.Suffix = suffix
	if key := "resources" + suffix; q.Has(key) {
		if g.Resources, err = parseResources(body.Last(q[key])); err != nil {
			return g, err
		}
	}
	required := q["required"+suffix]
	if v < 39 && len(required) > 1 {
		required = required[len(required)-1:]
	}
	for _, text := range required {
		if err := addTraits(&g.Traits, text, v >= 22, v >= 39); err != nil {
			return g, err
		}
	}
	if v < 24 && len(q["member_of"+suffix]) > 1 {
		return g, httpapi.BadRequest("Multiple member_of%s parameters are not supported", suffix)
	}
	for _, text := range q["member_of"+suffix] {
		if err := addAggregates(&g.Aggregates, text); err != nil {
			return g, err
		}
	}
	if v < 32 && g.Aggregates.NoneOf != nil {
		return g, httpapi.BadRequest("Forbidden member_of%s parameters are not supported in the specified microversion",
			suffix)
	}
	if key := "in_tree" + suffix; q.Has(key) {
		id, ok := canonical(strings.TrimSpace(body.Last(q[key])))
		if !ok {
			return g, httpapi.BadRequest("Invalid query string parameters: Expected 'in_tree' parameter to be a "+
				"format of uuid. Got: %s", id)
		}
		g.InTree = structs.ProviderID(id)
	}
	return g, nil
}

// parseResources parses CLASS:AMOUNT,...
func parseResources(text string) (map[string]int64, error) {
	const malformed = "Badly formed resources parameter. Expected resources query string parameter in form: " +
		"?resources=VCPU:2,MEMORY_MB:1024. Got: %s."
	if strings.TrimSpace(text) == "" {
		return nil, httpapi.BadRequest(malformed, "empty string")
	}
	out := map[string]int64{}
	for element := range strings.SplitSeq(text, ",") {
		if strings.Count(element, ":") != 1 {
			return nil, httpapi.BadRequest(malformed, element)
		}
		class, amount, _ := strings.Cut(element, ":")
		n, err := strconv.ParseInt(strings.TrimSpace(amount), 10, 64)
		if err != nil {
			return nil, httpapi.BadRequest("Requested resource %s expected positive integer amount. Got: %s.", class,
				amount)
		}
		if n < 1 {
			return nil, httpapi.BadRequest("Requested resource %s requires amount >= 1. Got: %d.", class, n)
		}
		out[class] = n
	}
	return out, nil
}

// addTraits parses a list of traits, in which !TRAIT is forbidden, or in:A,B for one of the traits.
func addTraits(c *placement.Condition, text string, mayForbid, mayChoose bool) error {
	const (
		invalid  = "Invalid query string parameters: "
		expected = invalid + "Expected 'required' parameter value of the form: "
		choice   = "in:HW_CPU_X86_VMX,CUSTOM_MAGIC"
	)
	rest, anyOf := strings.CutPrefix(text, "in:")
	names, form := splitList(rest), "HW_CPU_X86_VMX,CUSTOM_MAGIC"
	if anyOf {
		form = choice
	} else if mayForbid {
		form = "HW_CPU_X86_VMX,!CUSTOM_MAGIC"
	}
	forbids := slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "!") })
	switch {
	case anyOf && !mayChoose:
		return httpapi.BadRequest(invalid+"The format '%s' only supported since microversion 1.39. Got: %s", choice,
			text)
	case slices.Contains(names, "") || slices.Contains(names, "!"):
		return httpapi.BadRequest(expected+"%s. Got an empty trait in: %s", form, text)
	case anyOf && forbids:
		return httpapi.BadRequest(invalid+"The format '%s' does not support forbidden traits. Got: %s", choice, text)
	case forbids && !mayForbid:
		return httpapi.BadRequest(expected+"%s. Got: %s", form, text)
	case anyOf:
		c.AnyOf = append(c.AnyOf, names)
		return nil
	}
	for _, name := range names {
		if name, forbidden := strings.CutPrefix(name, "!"); forbidden {
			c.NoneOf = append(c.NoneOf, name)
		} else {
			c.AnyOf = append(c.AnyOf, []string{name})
		}
	}
	return nil
}

// addAggregates parses [!]UUID or [!]in:UUID,...
func addAggregates(c *placement.Condition, text string) error {
	rest, forbidden := strings.CutPrefix(text, "!")
	rest, several := strings.CutPrefix(rest, "in:")
	ids := strings.Split(rest, ",")
	if len(ids) > 1 && !several {
		return httpapi.BadRequest("Multiple values for 'member_of' must be prefixed with the 'in:' or '!in:' keyword "+
			"using the valid microversion. Got: %s", text)
	}
	for i := range ids {
		var ok bool
		if ids[i], ok = canonical(ids[i]); !ok {
			return httpapi.BadRequest("Invalid query string parameters: Expected 'member_of' parameter to contain "+
				"valid UUID(s). Got: %s", ids[i])
		}
	}
	if forbidden {
		c.NoneOf = append(c.NoneOf, ids...)
	} else {
		c.AnyOf = append(c.AnyOf, ids)
	}
	return nil
}
