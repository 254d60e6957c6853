package scheduler

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/tryfunc"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const maxCustomFilters = 16

var (
	customName      = lazyregexp.New(`^[A-Za-z][\w-]{0,63}$`)
	customFunctions = map[string]function.Function{"can": tryfunc.CanFunc, "contains": stdlib.ContainsFunc,
		"lookup": stdlib.LookupFunc, "regex": stdlib.RegexFunc}
)

// customAttributes are the attributes that hostValue and requestValue know, by their variable.
var customAttributes = map[string][]string{
	"host": append([]string{"name", "zone", "traits", "metadata", "attributes", "hypervisor_type",
		"hypervisor_version"}, liveAttributes...),
	"request": {"project_id", "zone", "flavor", "vcpus", "memory_mb", "disk_gb", "extra_specs", "image_id",
		"image_properties"},
}

// customFilter is an operator's expression in HCL over the variables host and request. It stands for the
// filters that Nova loads as Python classes. A host for which the expression fails is refused.
type customFilter struct {
	label      string
	expression hcl.Expression
	reads      map[string][]string // the attributes of each variable; only they are computed
}

func customFiltersOf(s *settings.ClusterSettings) (all []filter, err error) {
	if n := len(s.CustomFilters); n > maxCustomFilters {
		return nil, structs.Errorf(structs.KindInvalid, "%d custom filters (want at most %d)", n, maxCustomFilters)
	}
	for _, name := range slices.Sorted(maps.Keys(s.CustomFilters)) {
		f, err := parseCustomFilter(name, s.CustomFilters[name])
		if err != nil {
			return nil, structs.Errorf(structs.KindInvalid, "invalid custom filter %q: %v", name, err)
		}
		all = append(all, f)
	}
	return all, nil
}

func parseCustomFilter(name, text string) (*customFilter, error) {
	if !customName.MatchString(name) || builtIn(name) {
		return nil, errors.New("want a name of up to 64 letters, digits, dashes and underscores that begins with a " +
			"letter, and that no other filter has")
	}
	expression, problems := hclsyntax.ParseExpression([]byte(text), name, hcl.InitialPos)
	if problems.HasErrors() {
		return nil, problems
	}
	f := &customFilter{label: name, expression: expression, reads: map[string][]string{}}
	for _, path := range expression.Variables() {
		variable := path.RootName()
		attribute, _ := path[min(1, len(path)-1)].(hcl.TraverseAttr)
		switch known := customAttributes[variable]; {
		case known == nil:
			return nil, fmt.Errorf("unknown variable %q (want host or request)", variable)
		case !slices.Contains(known, attribute.Name):
			return nil, fmt.Errorf("unknown attribute %q of %s (want one of %s)", attribute.Name, variable,
				strings.Join(known, ", "))
		}
		f.reads[variable] = append(f.reads[variable], attribute.Name)
	}
	// Unknown values of the right types show the mistakes that do not depend on a host.
	c, h := &Cache{settings: &settings.ClusterSettings{}}, &candidate{host: &instances.Host{}, group: &ungrouped}
	_, err := f.evaluate(cty.UnknownVal(f.host(c, h).Type()), cty.UnknownVal(f.request(&Request{}).Type()))
	return f, err
}

func (f *customFilter) evaluate(host, request cty.Value) (bool, error) {
	v, problems := f.expression.Value(&hcl.EvalContext{Functions: customFunctions,
		Variables: map[string]cty.Value{"host": host, "request": request}})
	switch {
	case problems.HasErrors():
		return false, problems
	case v.IsNull() || v.Type() != cty.Bool && v.Type() != cty.DynamicPseudoType:
		return false, errors.New("the result is neither true nor false")
	}
	return v.IsKnown() && v.True(), nil
}

func (f *customFilter) host(c *Cache, h *candidate) cty.Value {
	return f.object("host", func(name string) any { return c.hostValue(h, name) })
}

func (f *customFilter) request(r *Request) cty.Value { return f.object("request", r.requestValue) }

func (f *customFilter) object(variable string, attribute func(string) any) cty.Value {
	values := make(map[string]cty.Value, len(f.reads[variable]))
	for _, name := range f.reads[variable] {
		values[name] = ctyOf(attribute(name))
	}
	return cty.ObjectVal(values)
}

func (f *customFilter) name() string        { return f.label }
func (f *customFilter) applies(*query) bool { return true }
func (f *customFilter) pass(q *query, h *candidate) bool {
	ok, _ := f.evaluate(f.host(q.scheduler.cache, h), f.request(q.Request))
	return ok
}

func (f *customFilter) why(q *query, h *candidate) string {
	if _, err := f.evaluate(f.host(q.scheduler.cache, h), f.request(q.Request)); err != nil {
		return "the expression fails: " + err.Error()
	}
	return "the expression is false"
}

func (c *Cache) hostValue(h *candidate, name string) any {
	switch name {
	case "name":
		return h.host.Name
	case "zone":
		return h.host.Zone
	case "traits":
		return h.host.Traits
	case "metadata":
		return h.group.metadata
	case "attributes":
		return h.host.Attributes
	}
	v, live := c.liveAttribute(h, name)
	if !live {
		v, _ = staticAttribute(h.host, name)
	}
	return v
}

func (r *Request) requestValue(name string) any {
	switch name {
	case "project_id":
		return string(r.ProjectID)
	case "zone":
		return r.Zone
	case "flavor":
		return r.Flavor
	case "vcpus":
		return r.Resources.VCPUs
	case "memory_mb":
		return r.Resources.MemoryMiB
	case "disk_gb":
		return r.Resources.DiskGiB
	case "extra_specs":
		return r.ExtraSpecs
	case "image_id":
		return string(r.ImageID)
	}
	return r.ImageProps
}

// ctyOf converts the value of an attribute. The type of the result depends only on that of v.
func ctyOf(v any) cty.Value {
	switch v := v.(type) {
	case int64:
		return cty.NumberIntVal(v)
	case float64:
		return cty.NumberFloatVal(v)
	case map[string]string:
		return ctyMap(v, cty.String)
	case map[string][]string:
		return ctyMap(v, cty.List(cty.String))
	case []string:
		if len(v) == 0 {
			return cty.ListValEmpty(cty.String)
		}
		values := make([]cty.Value, len(v))
		for i, text := range v {
			values[i] = cty.StringVal(text)
		}
		return cty.ListVal(values)
	}
	return cty.StringVal(v.(string))
}

func ctyMap[T any](m map[string]T, element cty.Type) cty.Value {
	if len(m) == 0 {
		return cty.MapValEmpty(element)
	}
	values := make(map[string]cty.Value, len(m))
	// Users choose keys, and cty panics if two have the same normal form of Unicode. Of those, the key
	// in that form counts.
	for _, key := range slices.Sorted(maps.Keys(m)) {
		normal := cty.NormalizeString(key)
		if _, taken := values[normal]; !taken || key == normal {
			values[normal] = ctyOf(m[key])
		}
	}
	return cty.MapVal(values)
}
