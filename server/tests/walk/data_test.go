package walk

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// line is a line of a file in testdata.
type line struct {
	place   string // file:line
	section string // the text of the last [heading] above
	fields  []string
}

// readLines reads a file with tabs between its columns. Empty columns at the end may be left out.
func readLines(t *testing.T, name string, columns int) (lines []line) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(t, err)
	section := ""
	for i, s := range strings.Split(string(text), "\n") {
		switch s = strings.TrimSuffix(s, "\r"); {
		case s == "" || s[0] == '#':
		case s[0] == '[':
			section = strings.Trim(s, "[]")
		default:
			l := line{fmt.Sprintf("testdata/%s:%d", name, i+1), section, make([]string, columns)}
			fields := strings.Split(s, "\t")
			require.LessOrEqual(t, len(fields), columns, "%s has too many columns", l.place)
			copy(l.fields, fields)
			lines = append(lines, l)
		}
	}
	return lines
}

// row is a line of routes.tsv.
type row struct {
	place, route string // route begins with the prefix of the service
	upstream     string // the real service
	rules        []string
	path, body   string
	setup        string // the section of setup.tsv that runs first
	header       string // name:value
	versions     []httpapi.Microversion
	status       int  // what an entitled caller gets, if that is no success
	filtered     bool // the rules select the items of a list
	waits        bool // the handler waits for a host
	used         bool
}

// readRows returns the lines of routes.tsv by route.
func readRows(t *testing.T) map[string][]*row {
	t.Helper()
	rows := map[string][]*row{}
	for _, l := range readLines(t, "routes.tsv", 6) {
		prefix, upstream, _ := strings.Cut(l.section, " ")
		r := &row{place: l.place, route: prefix + " " + l.fields[0], upstream: upstream,
			rules: strings.Fields(l.fields[1]), path: l.fields[2], body: l.fields[3]}
		require.NotEmpty(t, r.rules, "%s has no rule", l.place)
		for option := range strings.FieldsSeq(l.fields[4]) {
			name, value, _ := strings.Cut(option, "=")
			number, _ := strconv.Atoi(value)
			switch name {
			case "setup":
				r.setup = value
			case "header":
				r.header = value
			case "at":
				r.versions = append(r.versions, httpapi.Microversion(number))
			case "filtered":
				r.filtered = true
			case "waits":
				r.waits = true
			case "status":
				r.status = number
				require.NotEmpty(t, l.fields[5], "%s has a status without a reason", l.place)
			default:
				t.Fatalf("%s: unknown option %q (want setup, header, at, filtered, waits or status)", l.place, name)
			}
		}
		rows[r.route] = append(rows[r.route], r)
	}
	return rows
}

// routeName returns the first column of a route's lines in routes.tsv.
func routeName(r *httpapi.Route) string {
	name := r.Method + " " + cmp.Or(r.Path, ".")
	if r.Action != "" {
		name += " " + r.Action
	}
	if r.Min != 0 {
		name += fmt.Sprintf(" since %d", r.Min)
	}
	return name
}

// exception is a line of stricter.tsv.
type exception struct {
	place             string
	user, side, route *regexp.Regexp
	used              bool
}

func readExceptions(t *testing.T) (all []*exception) {
	t.Helper()
	for _, l := range readLines(t, "stricter.tsv", 4) {
		require.NotEmpty(t, l.fields[3], "%s has no reason", l.place)
		whole := func(i int) *regexp.Regexp { return regexp.MustCompile("^(?:" + l.fields[i] + ")$") }
		all = append(all, &exception{place: l.place, user: whole(0), side: whole(1), route: whole(2)})
	}
	return all
}
