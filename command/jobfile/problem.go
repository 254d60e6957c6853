package jobfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/job"
)

func mistake(at hcl.Range, format string, args ...any) *hcl.Diagnostic {
	return &hcl.Diagnostic{Severity: hcl.DiagError, Detail: fmt.Sprintf(format, args...), Subject: &at}
}

// Explain returns an error with one line for each problem, which begins with its place in the file. It
// returns nil without problems.
func (f *File) Explain(problems []api.Problem) error {
	var diags hcl.Diagnostics
	for _, p := range problems {
		diags = append(diags, mistake(f.locate(p.Path), "%s", p.Message))
	}
	return f.join(diags)
}

// report returns the mistakes of the evaluation, and those of the values that it has reached.
func (f *File) report(diags hcl.Diagnostics) error {
	all := slices.DeleteFunc(slices.Clone(diags), followsFromVariable)
	if f.block == nil {
		return f.join(diags)
	}
	var problems job.Problems
	if f.multiregion == nil { // the regions may not have been evaluated
		problems = job.Validate(&f.Spec)
	}
	for _, p := range problems {
		at := f.locate(p.Path)
		samePlace := func(d *hcl.Diagnostic) bool { return d.Subject != nil && d.Subject.Overlaps(at) }
		if !slices.ContainsFunc(diags, samePlace) {
			all = append(all, mistake(at, "%s", p.Message))
		}
	}
	if len(all) == 0 {
		return f.join(diags)
	}
	return f.join(all)
}

// followsFromVariable selects the unknown values. Their mistake is in a variable, and is reported there.
func followsFromVariable(d *hcl.Diagnostic) bool {
	return strings.HasSuffix(d.Detail, "value must be known")
}

func (f *File) join(diags hcl.Diagnostics) error {
	place := func(d *hcl.Diagnostic) hcl.Range { return *cmp.Or(d.Subject, &hcl.Range{}) }
	slices.SortStableFunc(diags, func(a, b *hcl.Diagnostic) int {
		return cmp.Or(cmp.Compare(place(a).Filename, place(b).Filename), place(a).Start.Byte-place(b).Start.Byte)
	})
	var lines []error
	for _, d := range diags {
		at := place(d)
		where := at.Filename
		if at.Start.Line > 0 {
			where = fmt.Sprintf("%s:%d,%d", at.Filename, at.Start.Line, at.Start.Column)
		}
		d.Detail += hint(d)
		text := job.Hide(cmp.Or(d.Detail, d.Summary), slices.Sorted(maps.Keys(f.secrets)))
		lines = append(lines, fmt.Errorf("%s: %s", where, strings.Join(strings.Fields(text), " ")))
	}
	return errors.Join(lines...)
}

// locate returns the place of a JSON pointer into the spec, or that of the nearest block around it.
func (f *File) locate(path string) hcl.Range {
	block, t := f.block, reflect.TypeFor[api.JobSpec]()
	if block == nil {
		return hcl.Range{Filename: f.name + "#" + path}
	}
	if f.multiregion != nil {
		var found bool
		if path, found = cutRegionJob(path); !found {
			return f.locateInMultiregion(path)
		}
	}
	for parts := strings.Split(path, "/")[1:]; len(parts) > 0; parts = parts[1:] {
		field := fieldNamed(t, parts[0])
		name, kind, _ := strings.Cut(field.Tag.Get("hcl"), ",")
		schema, _ := gohcl.ImpliedBodySchema(reflect.New(t).Interface())
		content, _, _ := block.Body.PartialContent(schema)
		if a := content.Attributes[name]; a != nil {
			return a.Expr.Range()
		}
		if kind == "label" {
			return block.LabelRanges[0]
		}
		index, blocks := 0, content.Blocks.OfType(name)
		if len(blocks) > 0 && field.Type.Kind() == reflect.Slice && len(parts) > 1 {
			parts = parts[1:]
			index, _ = strconv.Atoi(parts[0])
		}
		if index < 0 || index >= len(blocks) {
			break
		}
		block, t = blocks[index], field.Type.Elem()
	}
	return block.DefRange
}

// fieldNamed returns the field with a name in JSON, or the zero field.
func fieldNamed(t reflect.Type, name string) reflect.StructField {
	for field := range t.Fields() {
		if own, _, _ := strings.Cut(field.Tag.Get("json"), ","); own == name {
			return field
		}
	}
	return reflect.StructField{}
}
