package api

import (
	"encoding/json"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var caseLine = regexp.MustCompile(`^(\S+) ([A-Z]+) (\S+)(?: (If-Match: \S+))? ?(.*) -> (\d+)(.*)$`)

// TestCases runs testdata/cases.txt, which compares the service with Neutron. "== NAME" begins a test on a
// new cloud that has $ext with $extsub, and the member's $net with $sub. A request is
//
//	WHO METHOD PATH [If-Match: VALUE] [BODY] -> STATUS [CHECK...]
//
// A check is a text that the answer contains, !TEXT for one that it lacks, or >NAME, which keeps the id
// of the answer's first resource as $NAME. An indented line continues the one before.
func TestCases(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/cases.txt")
	require.NoError(t, err)
	for _, group := range strings.Split("\n"+string(text), "\n== ")[1:] {
		name, script, _ := strings.Cut(group, "\n")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			newCloud(t).runCases(script)
		})
	}
}

// runCases returns the ids that the script has kept.
func (c *cloud) runCases(script string) map[string]string {
	ids := map[string]string{}
	ids["ext"], ids["extsub"] = c.external()
	ids["net"], ids["sub"] = c.network(member, "blue")
	for line := range strings.SplitSeq(strings.ReplaceAll(script, "\n ", ""), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		m := caseLine.FindStringSubmatch(os.Expand(line, func(name string) string {
			require.Contains(c.t, ids, name, line)
			return ids[name]
		}))
		require.NotNil(c.t, m, line)
		var header []string
		if m[4] != "" {
			header = m[4:5]
		}
		a := c.do(callers[m[1]], m[2], m[3], m[5], header...)
		require.Equal(c.t, m[6], strconv.Itoa(a.status), "%s\n%s", line, a.body)
		for check := range strings.FieldsSeq(m[7]) {
			switch check[0] {
			case '>':
				ids[check[1:]] = a.firstID()
			case '!':
				assert.NotContains(c.t, string(a.body), check[1:], line)
			default:
				assert.Contains(c.t, string(a.body), check, line)
			}
		}
	}
	return ids
}

// firstID returns the id of the resource in an answer, or of the first one in a list.
func (a answer) firstID() string {
	_, inner, _ := strings.Cut(string(a.body), ":")
	var resource struct{ ID string }
	require.NoError(a.t, json.NewDecoder(strings.NewReader(strings.TrimPrefix(inner, "["))).Decode(&resource))
	return resource.ID
}
