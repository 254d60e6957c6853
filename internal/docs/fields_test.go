package docs

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// TestFieldPages compares the reference of fields with the schemas of the routes, or writes it if -rewrite is
// set. An API has a page if one of its bodies has a schema with fields.
func TestFieldPages(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(pagesDir, "..")
	guide, err := os.ReadFile(filepath.Join(dir, "api.md"))
	require.NoError(t, err)
	for _, p := range pages(t) {
		if p.file == nativePage {
			continue // TestOpenAPI writes it
		}
		want, name := p.fields(), "fields/"+p.file
		if !strings.Contains(want, "\n| body |") {
			require.NoFileExists(t, filepath.Join(dir, name))
			continue
		}
		if *rewrite {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(want), 0o644))
		}
		if have, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(have) != want {
			t.Errorf("website/docs/%s does not match the schemas (%v): run `make docs` and commit the result\n%s",
				name, err, firstDifference(string(have), want))
		}
		if !strings.Contains(string(guide), "]("+name+")") {
			t.Errorf("website/docs/api.md does not link to %s", name)
		}
	}
}

func (p page) fields() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s: the fields of requests\n\n<!-- Generated from the schemas by `make docs`. DO NOT EDIT. -->"+
		"\n\n`a.b` is the field `b` of the object `a`, and `a[]` an item of the list `a`. A required field is "+
		"required only if its object is present. The server checks more than the schemas say.\n"+
		"See also [API concepts](../api.md) and [all routes](../compatibility/%s).\n", p.title, p.file)
	for _, s := range p.services {
		if s.Prefix == computeapi.LegacyPrefix {
			continue // same routes as 2.1
		}
		routes := slices.Clone(s.Routes)
		slices.SortStableFunc(routes, func(x, y httpapi.Route) int {
			return cmp.Or(cmp.Compare(x.Path, y.Path), cmp.Compare(x.Method, y.Method), cmp.Compare(x.Action, y.Action))
		})
		previous := ""
		for _, r := range routes {
			rows := fieldRows(s, &r, "query", r.Query) + fieldRows(s, &r, "body", r.Body)
			if rows == "" || strings.HasPrefix(r.Path, "/os-volumes_boot") { // an alias of /servers
				continue
			}
			title := strings.TrimSpace(r.Method + " " + quoted(s.Prefix+displayPath(r.Path)) + " " + quoted(r.Action))
			if title != previous {
				fmt.Fprintf(&b, "\n## %s\n\n| in | field | values | notes |\n|---|---|---|---|\n", title)
			}
			previous = title
			b.WriteString(rows)
		}
	}
	return b.String()
}

// inCell escapes text for a table.
var inCell = strings.NewReplacer("|", `\|`, "\n", `\n`, "\x00", `\0`)

func fieldRows(s *httpapi.Service, r *httpapi.Route, place string, of *schema.Schema) string {
	var b strings.Builder
	lowest := r.Min
	if s.Versioning != nil {
		lowest = max(lowest, s.Versioning.Min)
	}
	for _, f := range of.Fields(lowest, r.Max) {
		var notes []string
		if f.Required {
			notes = append(notes, "required")
		}
		if v := s.Versioning; v != nil && (f.Min > v.Min || f.Max != 0) {
			notes = append(notes, versions(v, &httpapi.Route{Min: f.Min, Max: f.Max}))
		}
		values := inCell.Replace(cmp.Or(f.Values, "any"))
		fmt.Fprintf(&b, "| %s | `%s` | %s | %s |\n", place, f.Path, values, strings.Join(notes, ", "))
	}
	return b.String()
}
