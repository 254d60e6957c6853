package docs

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/apis"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2"
	s3api "github.com/kilonova-cloud/kilonova/server/aws/s3/api"
	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/compute/api/legacy"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var rewrite = flag.Bool("rewrite", false, "write the pages instead of comparing them")

var pagesDir = filepath.Join("..", "..", "website", "docs", "compatibility")

// page is a generated page. It lists the routes of its services; notes returns the text of the last
// column.
type page struct {
	file, title string
	services    []*httpapi.Service
	notes       func(*httpapi.Route) string
}

func wholeCompute() *compute.Service {
	return compute.New(nil, compute.Options{Legacy: true}, compute.Services{})
}

// pages sorts the services of an agent with all its parts into pages, so that none is left out.
func pages(t *testing.T) []page {
	rest := apis.Services(apis.Parts{Compute: wholeCompute(), Identity: &apis.Identity{},
		Image: image.New(nil, image.Options{}), Network: network.New(nil, network.Options{}),
		Volume: volume.New(nil, volume.Options{}), Native: native.Options{Metrics: http.NotFoundHandler()},
		Log: hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})})
	take := func(belongs func(*httpapi.Service) bool) []*httpapi.Service {
		taken := slices.DeleteFunc(slices.Clone(rest), func(s *httpapi.Service) bool { return !belongs(s) })
		rest = slices.DeleteFunc(rest, belongs)
		return taken
	}
	below := func(prefix string) []*httpapi.Service {
		return take(func(s *httpapi.Service) bool { return strings.HasPrefix(s.Prefix, prefix) })
	}
	named := func(names ...string) []*httpapi.Service {
		return take(func(s *httpapi.Service) bool { return slices.Contains(names, s.Name) })
	}
	own := below("/v1")
	slices.SortFunc(own, func(a, b *httpapi.Service) int { return strings.Compare(a.Prefix, b.Prefix) })
	all := []page{
		{"compute.md", "Compute", below("/compute"), computeNotes(t)},
		{"identity.md", "Identity", below("/identity"), nil},
		{"image.md", "Image", below("/image"), nil},
		{"network.md", "Network", below("/network"), nil},
		{"load-balancer.md", "Load Balancer", below("/load-balancer"), nil},
		{"volume.md", "Block Storage", below("/volume"), nil},
		{"ec2.md", "EC2, STS and SSM", named("ec2", "sts", "ssm", "aws"),
			func(r *httpapi.Route) string { return ec2.Notes(r.Action) }},
		{"s3.md", "S3", named("s3"), func(r *httpapi.Route) string { return s3api.Notes(r.Action) }},
		{"placement.md", "Placement", below("/placement"), nil},
		{nativePage, "Kilonova's own API", own, nil},
	}
	for _, s := range rest {
		t.Errorf("service %s at %q has no page", s.Name, s.Prefix)
	}
	return all
}

// TestCompatibilityPages compares the pages with the route tables, or writes them if -rewrite is
// set.
func TestCompatibilityPages(t *testing.T) {
	t.Parallel()
	for _, p := range pages(t) {
		want, path := p.text(), filepath.Join(pagesDir, p.file)
		if *rewrite {
			require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
			continue
		}
		have, err := os.ReadFile(path)
		if err != nil || string(have) != want {
			t.Errorf("website/docs/compatibility/%s does not match the route table (%v): run `make docs` "+
				"and commit the result\n%s",
				p.file, err, firstDifference(string(have), want))
		}
	}
}

// TestEveryPageIsGenerated fails for leftover pages that are no longer generated. Only index.md is
// written by hand; it must link to every page.
func TestEveryPageIsGenerated(t *testing.T) {
	t.Parallel()
	index, err := os.ReadFile(filepath.Join(pagesDir, "index.md"))
	require.NoError(t, err)
	want := []string{"index.md"}
	for _, p := range pages(t) {
		want = append(want, p.file)
		require.Contains(t, string(index), "]("+p.file+")", "index.md does not link to it")
	}
	found, err := filepath.Glob(filepath.Join(pagesDir, "*"))
	require.NoError(t, err)
	for i := range found {
		found[i] = filepath.Base(found[i])
	}
	require.ElementsMatch(t, want, found)
}

func firstDifference(have, want string) string {
	h, w := strings.Split(have, "\n"), strings.Split(want, "\n")
	for i := range w {
		if i >= len(h) || h[i] != w[i] {
			return fmt.Sprintf("line %d should be %s", i+1, w[i])
		}
	}
	return fmt.Sprintf("extra text after line %d", len(w))
}

// actions is text for services whose requests name an action.
func (p page) actions() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s: the actions\n\n<!-- Generated from the route tables by `make docs`. DO NOT EDIT. -->\n\n"+
		"These are all actions that the server has. [EC2 and S3](../aws.md) has what holds for all of them.\n"+
		"A [policy file](../policies.md) can change the rules.\n\n"+
		"| action | rule | differences from AWS |\n|---|---|---|\n", p.title)
	for _, s := range p.services {
		for i, r := range s.Routes {
			fmt.Fprintf(&b, "| %s | `%s` | %s |\n", r.Action, r.Rule.Name(), p.notes(&s.Routes[i]))
		}
	}
	return b.String()
}

func (p page) text() string {
	if p.services[0].Signed != nil {
		return p.actions()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# %s: the routes\n\n", p.title)
	b.WriteString("<!-- Generated from the route tables by `make docs`. DO NOT EDIT. -->\n\n" +
		"These are all routes that the server has. The [overview](index.md) lists the differences to OpenStack.\n" +
		"By default administrators pass every rule. A [policy file](../policies.md) can change the rules.\n")
	var versioned *httpapi.Service
	for _, s := range p.services {
		if s.Prefix == computeapi.LegacyPrefix {
			continue // same routes as 2.1
		}
		writeService(&b, s, p.notes)
		if s.Versioning != nil {
			versioned = s
		}
	}
	if versioned != nil {
		writeChanges(&b, versioned)
	}
	return b.String()
}

func writeService(b *strings.Builder, s *httpapi.Service, notes func(*httpapi.Route) string) {
	fmt.Fprintf(b, "\n## `%s`\n", s.Prefix)
	if v := s.Versioning; v != nil {
		fmt.Fprintf(b, "\nMicroversions %s to %s. Select one with the header `OpenStack-API-Version: %s %s`.\n",
			version(v, v.Min),
			version(v, v.Max), v.Type, version(v, v.Max))
	}
	if s.HeadFromGet {
		b.WriteString("\nHEAD is answered like GET, without a body, unless it is listed.\n")
	}
	groups, order := map[string][]*httpapi.Route{}, []string{}
	for i := range s.Routes {
		r := &s.Routes[i]
		g := groupOf(r)
		if groups[g] == nil {
			order = append(order, g)
		}
		groups[g] = append(groups[g], r)
	}
	slices.SortFunc(order, func(a, c string) int { return strings.Compare(sortKey(a), sortKey(c)) })
	for _, g := range order {
		if len(order) > 1 {
			fmt.Fprintf(b, "\n### %s\n", g)
		}
		writeRoutes(b, s, g, groups[g], notes)
	}
}

func writeRoutes(b *strings.Builder, s *httpapi.Service, group string, routes []*httpapi.Route,
	notes func(*httpapi.Route) string) {
	slices.SortStableFunc(routes, func(x, y *httpapi.Route) int {
		return cmp.Or(strings.Compare(x.Path, y.Path),
			cmp.Compare(strings.Index(methodOrder, x.Method), strings.Index(methodOrder, y.Method)),
			strings.Compare(x.Action, y.Action), cmp.Compare(x.Min, y.Min))
	})
	if group == goneGroup {
		b.WriteString("\nThese return 410 at every microversion, with any token, as in Nova.\n\n| method | path | " +
			"action " +
			"|\n|---|---|---|\n")
		for _, r := range routes {
			fmt.Fprintf(b, "| %s | `%s` | %s |\n", r.Method, r.Path, quoted(r.Action))
		}
		return
	}
	columns := []string{"method", "path"}
	optional := []struct {
		name string
		cell func(*httpapi.Route) string
	}{
		{"action", func(r *httpapi.Route) string { return quoted(r.Action) }},
		{"microversions", func(r *httpapi.Route) string { return versions(s.Versioning, r) }},
	}
	cells := []func(*httpapi.Route) string{func(r *httpapi.Route) string { return r.Method },
		func(r *httpapi.Route) string { return quoted(cmp.Or(displayPath(r.Path), s.Prefix)) }}
	for _, o := range optional {
		if slices.ContainsFunc(routes, func(r *httpapi.Route) bool { return o.cell(r) != "" }) {
			columns, cells = append(columns, o.name), append(cells, o.cell)
		}
	}
	columns = append(columns, "success", "rule", "by default for")
	cells = append(cells, status, ruleName, defaultRole)
	if notes != nil && slices.ContainsFunc(routes, func(r *httpapi.Route) bool { return notes(r) != "" }) {
		columns, cells = append(columns, "notes"), append(cells, notes)
	}
	fmt.Fprintf(b, "\n| %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat("---|", len(columns)))
	for _, r := range routes {
		var row []string
		for _, cell := range cells {
			row = append(row, cell(r))
		}
		fmt.Fprintf(b, "| %s |\n", strings.Join(row, " | "))
	}
}

const (
	methodOrder = "HEAD GET POST PUT PATCH DELETE"
	goneGroup   = "What Nova has removed"
)

// groupOf returns the heading of a route: the first segment of its path, for parts of a server also
// the third.
func groupOf(r *httpapi.Route) string {
	if r.Status == http.StatusGone {
		return goneGroup
	}
	segments := strings.Split(strings.Trim(r.Path, "/"), "/")
	switch {
	case segments[0] == "" || strings.HasPrefix(segments[0], "{") || segments[0] == "v2" || segments[0] == "v2.1":
		return "Versions"
	case segments[0] == "servers" && len(segments) > 2:
		return "`/servers/{id}/" + segments[2] + "`"
	}
	return "`/" + segments[0] + "`"
}

func sortKey(group string) string {
	switch group {
	case goneGroup:
		return "~"
	case "Versions":
		return " "
	}
	return group
}

// displayPath returns the path without the patterns of its variables.
func displayPath(path string) string {
	var b strings.Builder
	skip := false
	for _, c := range path {
		switch {
		case c == ':':
			skip = true
		case c == '}':
			skip = false
		}
		if !skip {
			b.WriteRune(c)
		}
	}
	return b.String()
}

func quoted(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

func version(v *httpapi.Versioning, at httpapi.Microversion) string {
	return fmt.Sprintf("%d.%d", v.Major, at)
}

// versions returns the route's range of microversions, or "" if the service has none.
func versions(v *httpapi.Versioning, r *httpapi.Route) string {
	if v == nil {
		return ""
	}
	first := version(v, max(r.Min, v.Min))
	switch {
	case r.Max == 0 || r.Max >= v.Max:
		return "from " + first
	case r.Max == r.Min:
		return first
	}
	return first + " to " + version(v, r.Max)
}

func status(r *httpapi.Route) string {
	if r.Status == 0 {
		return "200"
	}
	return fmt.Sprint(r.Status)
}

func ruleName(r *httpapi.Route) string {
	if r.Rule == httpapi.Anyone {
		return ""
	}
	return "`" + r.Rule.Name() + "`"
}

// defaultRole returns who passes the route's rule without a policy file.
func defaultRole(r *httpapi.Route) string {
	if r.Rule == httpapi.Anyone {
		return "anyone"
	}
	text := map[string]string{policy.Anybody: "any token", policy.Admin: "administrators",
		policy.ReaderOrAdmin: "readers of the project",
		policy.MemberOrAdmin: "members of the project", policy.ManagerOrAdmin: "managers of the project",
		policy.ServiceOrAdmin:                         "services",
		policy.SelfOrAdmin:                            "the user",
		"rule:admin_or_service_api":                   "services",
		"rule:admin_or_project_reader_or_service_api": "services, and readers of the project",

		network.CheckAdmin: "administrators", network.CheckService: "services, but not administrators",
		network.CheckAdmin + " or " + network.CheckReader:  "readers of the project",
		network.CheckAdmin + " or " + network.CheckMember:  "members of the project",
		network.CheckAdmin + " or " + network.CheckManager: "managers of the project",
		network.CheckAdmin + " or " + network.CheckService: "services"}[r.Rule.Check()]
	if text == "" {
		text = "`" + r.Rule.Check() + "`"
	}
	return text
}

// driverMethods lists the optional driver methods that a route needs and that the tables of
// operations do not mention. Without them the route returns 501, or, for cold migrations, the
// scheduler finds no valid host.
var driverMethods = map[string][]string{
	"POST /servers/{id}/action resize":                                {"ExportDisks", "ImportDisks", "Resize"},
	"POST /servers/{id}/action migrate":                               {"ExportDisks", "ImportDisks"},
	"GET /servers/{server_id}/diagnostics":                            {"Diagnostics"},
	"PUT /os-hosts/{id}":                                              {"HostMaintenance"},
	"GET /os-hosts/{id}/startup":                                      {"HostPower"},
	"GET /os-hosts/{id}/shutdown":                                     {"HostPower"},
	"GET /os-hosts/{id}/reboot":                                       {"HostPower"},
	"DELETE /servers/{server_id}/migrations/{id}":                     {"AbortMigration"},
	"POST /servers/{server_id}/migrations/{id}/action force_complete": {"ForceCompleteMigration"},
}

const noConsoles = "400 unless that console is enabled"

// missingServices maps groups of routes and actions to the reason why they are refused or return
// nothing.
var missingServices = map[string]string{
	"`/os-assisted-volume-snapshots`": "always refused: the stores take snapshots without the hypervisor",
	"`/servers/{id}/shares`":          "no Shared File System service",
	"`/os-baremetal-nodes`":           "changes are always refused, as in Nova",
	"os-getRDPConsole":                "always 400: Nova has removed RDP", "os-getSPICEConsole": noConsoles,
	"os-getSerialConsole": noConsoles, "os-getVNCConsole": noConsoles,
	"`/servers/{id}/remote-consoles`": noConsoles,
}

// ownRoutes has the routes of operations that are no actions in Nova's API.
var ownRoutes = map[string]string{
	"saveBackup": "", "restoreBackup": "", "exportDisks": "", "importDisks": "", // routes of /v1
	"attach_interface": "POST /servers/{server_id}/os-interface",
	"detach_interface": "DELETE /servers/{server_id}/os-interface/{id}",
	"attach_volume":    "POST /servers/{server_id}/os-volume_attachments",
	"detach_volume":    "DELETE /servers/{server_id}/os-volume_attachments/{id}",
	"swap_volume":      "PUT /servers/{server_id}/os-volume_attachments/{id}",
	"extend_volume":    "", // it follows a request to the Block Storage API
}

func routeKey(r *httpapi.Route) string {
	return strings.TrimSpace(r.Method + " " + r.Path + " " + r.Action)
}

// methodsNeeded returns the optional driver methods that each route needs, by routeKey.
func methodsNeeded(t *testing.T, routes []httpapi.Route) map[string][]string {
	t.Helper()
	const actions = "POST /servers/{id}/action "
	all := maps.Clone(driverMethods)
	for _, k := range operation.Kinds() {
		table := operation.Of(k)
		for _, step := range table.Steps {
			key, own := ownRoutes[table.Action]
			if !own {
				key = actions + table.Action
			}
			if step.Needs != "" && key != "" && !slices.Contains(all[key], step.Needs) {
				all[key] = append(all[key], step.Needs)
			}
		}
	}
	known := map[string]bool{}
	for i := range routes {
		known[routeKey(&routes[i])] = true
	}
	for key, methods := range all {
		require.True(t, known[key], "%s needs driver method %s, but is not a route", key, methods)
		for _, m := range methods {
			require.Contains(t, driver.OptionalMethods(), m, "%s needs an unknown driver method", key)
		}
	}
	return all
}

// computeNotes returns the notes on a route: a missing service or the driver methods that it needs.
func computeNotes(t *testing.T) func(*httpapi.Route) string {
	t.Helper()
	capabilities, err := libvirt.New(hclog.NewNullLogger()).Capabilities(context.Background())
	require.NoError(t, err)
	routes := computeapi.New(wholeCompute()).Routes
	methods, used := methodsNeeded(t, routes), map[string]bool{}
	for i := range routes {
		used[groupOf(&routes[i])], used[routes[i].Action] = true, true
	}
	for group := range missingServices {
		require.True(t, used[group], "%s has no routes", group)
	}
	return func(r *httpapi.Route) string {
		var notes []string
		if legacy.IsRevived(r) {
			notes = append(notes, "410 without `server.legacy`")
		}
		if lacks := cmp.Or(missingServices[r.Action], missingServices[groupOf(r)]); lacks != "" {
			notes = append(notes, lacks)
		}
		key := strings.Replace(routeKey(r), "/os-volumes_boot/", "/servers/", 1)
		if m := methods[key]; len(m) > 0 {
			note := "driver: `" + strings.Join(m, "`, `") + "`"
			lacks := func(one string) bool { return !slices.Contains(capabilities.Methods, one) }
			if m[0] == "HostPower" {
				note += ", or a [fence agent](../fencing.md#power-actions)"
			} else if slices.ContainsFunc(m, lacks) {
				note += "; not with libvirt yet"
			}
			notes = append(notes, note)
		}
		return strings.Join(notes, "; ")
	}
}

// maxListed is the number of routes that a change lists by name. If it affects more, only their
// number is shown.
const maxListed = 6

// writeChanges lists what each microversion changes: added and removed routes, and changes in the
// schemas of the others.
func writeChanges(b *strings.Builder, s *httpapi.Service) {
	type change struct {
		at    httpapi.Microversion
		text  string
		lines []string // the routes
	}
	var all []*change
	note := func(at httpapi.Microversion, text, row string) {
		for _, c := range all {
			if c.at == at && c.text == text {
				if !slices.Contains(c.lines, row) {
					c.lines = append(c.lines, row)
				}
				return
			}
		}
		all = append(all, &change{at, text, []string{row}})
	}
	for i := range s.Routes {
		r := &s.Routes[i]
		if strings.HasPrefix(r.Path, "/os-volumes_boot") {
			continue // an alias of /servers
		}
		name := "`" + r.Method + " " + displayPath(r.Path) + "`"
		if r.Action != "" {
			name = "`" + r.Action + "`"
		}
		if r.Min > s.Versioning.Min && !slices.ContainsFunc(s.Routes, func(o httpapi.Route) bool {
			return routeKey(&o) == routeKey(r) && o.Max == r.Min-1
		}) {
			note(r.Min, "route added", name)
		}
		if r.Max != 0 && r.Max < s.Versioning.Max && !slices.ContainsFunc(s.Routes, func(o httpapi.Route) bool {
			return routeKey(&o) == routeKey(r) && o.Min == r.Max+1
		}) {
			note(r.Max+1, "route removed", name)
		}
		for _, part := range []struct {
			what   string
			schema *schema.Schema
		}{{"parameter", r.Query}, {"key", r.Body}} {
			for _, c := range part.schema.Changes(max(r.Min, s.Versioning.Min), r.Max) {
				note(c.At, changeText(part.what, c), name)
			}
		}
	}
	slices.SortStableFunc(all, func(x, y *change) int { return cmp.Compare(x.at, y.at) })
	b.WriteString("\n## By microversion\n\nChanges of requests, from the route table and its schemas. " +
		"Responses change as in Nova and are not listed.\n\n" +
		"| microversion | change | routes |\n|---|---|---|\n")
	for _, c := range all {
		where := strings.Join(c.lines, ", ")
		if len(c.lines) > maxListed {
			where = fmt.Sprintf("%d routes", len(c.lines))
		}
		fmt.Fprintf(b, "| %s | %s | %s |\n", version(s.Versioning, c.at), c.text, where)
	}
}

func changeText(what string, c schema.Change) string {
	path := "`" + c.Path + "`"
	switch c.Kind {
	case schema.KeyAdded:
		return what + " " + path + " added"
	case schema.KeyRemoved:
		return what + " " + path + " removed"
	case schema.KeyRequired:
		return path + " is required"
	case schema.KeyOptional:
		return path + " is optional"
	case schema.KeysClosed:
		return "unknown " + what + "s are rejected"
	case schema.KeysOpen:
		return "unknown " + what + "s are accepted"
	}
	if path == "``" { // patternProperties of the whole body or query
		return "further " + what + "s are accepted"
	}
	return path + " accepts other values"
}
