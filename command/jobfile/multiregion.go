package jobfile

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/dynblock"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/zclconf/go-cty/cty"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
)

// plainRegions refuses a file on a server, where each region would multiply the time of its evaluation.
const plainRegions = "a job in several regions needs `kilonova job run`"

var multiregionSchema = &hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{{Type: "multiregion"}}}

type multiregionBlock struct {
	MaxParallel *int   `hcl:"max_parallel,optional"`
	OnFailure   string `hcl:"on_failure,optional"`
	Regions     []struct {
		Name string         `hcl:"name,label"`
		Vars *hcl.Attribute `hcl:"vars,optional"`
	} `hcl:"region,block"`
}

// decodeRegions evaluates a file once for each region. job is the body of its job without the blocks multiregion.
func (f *File) decodeRegions(file *hcl.BodyContent, blocks hcl.Blocks, job hcl.Body, in Input) hcl.Diagnostics {
	f.multiregion = blocks[0]
	if in.plain {
		return hcl.Diagnostics{mistake(blocks[0].DefRange, plainRegions)}
	} else if len(blocks) > 1 {
		return hcl.Diagnostics{mistake(blocks[1].DefRange, "a second block multiregion (want one in a job)")}
	}
	// A variable may get its value from the regions alone, so the mistakes of this scope matter only to the block.
	common, ofScope := newScope(file, in)
	block, vars, diags := f.decodeMultiregion(common, in.meter)
	if diags.HasErrors() {
		if slices.ContainsFunc(diags, followsFromVariable) {
			return append(diags, ofScope...)
		}
		return diags
	}
	f.Rollout = &api.RolloutSpec{Name: f.Spec.Name, MaxParallel: block.MaxParallel, OnFailure: block.OnFailure}
	seen, diags := map[string]bool{}, f.ignoredVariables(file, vars, in)
	for i, r := range block.Regions {
		in.region = vars[i]
		spec := api.JobSpec{Name: f.Spec.Name}
		scope, problems := newScope(file, in)
		for _, d := range append(problems, decodeJob(dynblock.Expand(job, scope), scope, &spec, in)...) {
			if text := d.Error(); !seen[text] { // most mistakes are the same in each region
				seen[text], d.Detail = true, fmt.Sprintf("region %q: %s", r.Name, d.Detail)
				diags = append(diags, d)
			}
		}
		f.Rollout.Regions = append(f.Rollout.Regions, api.RegionSpec{Name: r.Name, Job: spec})
	}
	return diags
}

// decodeMultiregion returns the block multiregion, and the vars of each of its regions.
func (f *File) decodeMultiregion(scope *hcl.EvalContext, m *meter) (block multiregionBlock, vars []hcl.Attributes,
	diags hcl.Diagnostics) {
	hidden := secrets{}
	diags = gohcl.DecodeBody(evaluated{f.multiregion.Body, scope, hidden, m}, scope, &block)
	if len(hidden) > 0 { // the value would lose its mark
		return block, nil, diags.Append(mistake(f.multiregion.DefRange, "this block cannot use a sensitive variable"))
	}
	if n := len(block.Regions); !diags.HasErrors() && (n == 0 || n > regions.Max) {
		return block, nil, diags.Append(
			mistake(f.multiregion.DefRange, "the job has %d regions (want 1 to %d)", n, regions.Max))
	}
	for _, r := range block.Regions {
		own, problems := regionVariables(r.Vars, scope)
		vars, diags = append(vars, own), append(diags, problems...)
	}
	return block, vars, diags
}

// ignoredVariables refuses the values of -var and -var-file that all regions replace, unless the block multiregion
// depends on them: it then cannot be evaluated while they are unknown.
func (f *File) ignoredVariables(file *hcl.BodyContent, vars []hcl.Attributes, in Input) (diags hcl.Diagnostics) {
	inFiles, _ := readVarFiles(in) // newScope reports the mistakes
	for _, name := range slices.Sorted(maps.Keys(vars[0])) {
		if _, isFlag := in.Vars[name]; !isFlag && inFiles[name] == nil ||
			slices.ContainsFunc(vars, func(own hcl.Attributes) bool { return own[name] == nil }) {
			continue
		}
		at := vars[0][name].NameRange
		in.region = hcl.Attributes{name: {Name: name, Expr: hcl.StaticExpr(cty.DynamicVal, at)}}
		scope, _ := newScope(file, in)
		if _, _, problems := f.decodeMultiregion(scope, in.meter); !problems.HasErrors() {
			diags = append(diags, mistake(at, "the vars of every region set %q, so -var and -var-file cannot", name))
		}
	}
	return diags
}

// regionVariables returns the elements of the attribute vars of a region, which may be nil.
func regionVariables(vars *hcl.Attribute, scope *hcl.EvalContext) (hcl.Attributes, hcl.Diagnostics) {
	if vars == nil {
		return nil, nil
	}
	value, diags := vars.Expr.Value(scope)
	at := vars.Expr.Range()
	switch t := value.Type(); {
	case diags.HasErrors():
		return nil, diags
	case !value.IsWhollyKnown():
		return nil, hcl.Diagnostics{mistake(at, "value must be known")}
	case value.IsNull() || !t.IsObjectType() && !t.IsMapType():
		return nil, hcl.Diagnostics{mistake(at, "invalid vars (want a map, such as { count = 2 })")}
	}
	all := hcl.Attributes{}
	value.ForEachElement(func(key, element cty.Value) (stop bool) {
		all[key.AsString()] = &hcl.Attribute{Name: key.AsString(), Expr: hcl.StaticExpr(element, at), NameRange: at}
		return false
	})
	return all, nil
}

var regionJobPath = regexp.MustCompile(`^/regions/\d+/job`)

// cutRegionJob returns the part of a JSON pointer into a rollout that is below the job of a region.
func cutRegionJob(path string) (string, bool) {
	prefix := regionJobPath.FindString(path)
	return path[len(prefix):], prefix != ""
}

// locateInMultiregion returns the place of a JSON pointer into a rollout that is outside the jobs.
func (f *File) locateInMultiregion(path string) hcl.Range {
	schema, _ := gohcl.ImpliedBodySchema(&multiregionBlock{})
	content, _, _ := f.multiregion.Body.PartialContent(schema)
	parts := append(strings.Split(path, "/"), "", "")
	if a := content.Attributes[parts[1]]; a != nil {
		return a.Expr.Range()
	}
	if i, err := strconv.Atoi(parts[2]); err == nil && i >= 0 && i < len(content.Blocks) {
		return content.Blocks[i].LabelRanges[0]
	}
	return f.multiregion.DefRange
}

// InRegion adds the i-th region to the paths and messages of problems that its server has found in its job, so that
// Explain can find their lines in the file.
func (f *File) InRegion(i int, problems []api.Problem) (all []api.Problem) {
	for _, p := range problems {
		all = append(all, api.Problem{Path: fmt.Sprintf("/regions/%d/job%s", i, p.Path),
			Message: fmt.Sprintf("region %q: %s", f.Rollout.Regions[i].Name, p.Message)})
	}
	return all
}
