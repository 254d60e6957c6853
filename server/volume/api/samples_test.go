package api

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sample is a request with the status and the keys of Cinder's answer. Its values are made up.
type sample struct {
	Request struct {
		Method, Path, As string
		Headers          map[string]string
		Body             json.RawMessage
	}
	Response struct {
		Status int
		Body   any
	}
}

var (
	anyID   = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	anyTime = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}$`)
)

// ownValues are keys whose values the service or its stores choose. Their presence is compared.
var ownValues = strings.Fields(`message user_message updated auth_key container object_count os-vol-host-attr:host
	updated_at shared_targets service_uuid`)

// differences are the parts of samples that are not compared, as SAMPLE.KEY..., with the reasons.
var differences = map[string]string{
	`versions\.versions\.links\.href`:                   "the link to the documentation",
	`attachment-.*\.connection_info`:                    "the sample has an iSCSI target",
	`legacy-.*\.connection_info\.(data|driver.*)`:       "the sample has a Ceph image",
	`attachment-(reserve|connect|for.*)\..*attach_mode`: "the mode is known from the beginning",
	`attachment-(connect|for.*)\.attachment\.status`:    "Cinder answers with the status before the request",
	`volume-create-from-image-3\.0\.volume\.bootable`:   "a volume is bootable before it has its image",
	`pools\.pools\.(name|capabilities)`:                 "they depend on the driver",
	`services\.services`:                                "there is no scheduler; store.txt checks the keys",
	`volume-list-first-page\.volumes_links\.href`:       "the parameters have another order",
	`quota-usage\.quota_set`:                            "the sample lacks the default type; quota.txt checks the keys",
}

// sample sends a sample and compares the answer. Variables translate its ids, and an id that is new
// in the answer defines one.
func (c *cloud) sample(name string) {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "samples", name+".json"))
	require.NoError(c.t, err)
	var s sample
	require.NoError(c.t, json.Unmarshal(text, &s))
	r := s.Request
	who := strings.Fields(r.As)[0] + "@" + strings.TrimPrefix(r.Headers["OpenStack-API-Version"], "volume ")
	w := c.send(who, r.Method, root+c.translate(r.Path), c.translate(string(r.Body)))
	require.Equal(c.t, s.Response.Status, w.Code, "%s: %s", name, w.Body)
	var got any
	if w.Body.Len() > 0 {
		require.NoError(c.t, json.Unmarshal(w.Body.Bytes(), &got))
	}
	c.compare(name, s.Response.Body, got)
}

// idVariable returns the name of the variable for an id of a sample.
func idVariable(id string) string { return "id_" + id[:8] }

func (c *cloud) translate(text string) string {
	return anyID.ReplaceAllStringFunc(text, func(id string) string {
		if ours, known := c.vars[idVariable(id)]; known {
			return ours
		}
		return id
	})
}

func (c *cloud) compare(path string, want, got any) {
	c.t.Helper()
	for pattern := range differences {
		if regexp.MustCompile("^" + pattern + "$").MatchString(path) {
			return
		}
	}
	switch want := want.(type) {
	case object:
		require.IsType(c.t, want, got, path)
		keys := slices.Sorted(maps.Keys(want))
		require.Equal(c.t, keys, slices.Sorted(maps.Keys(got.(object))), path)
		for _, key := range keys {
			if !slices.Contains(ownValues, key) {
				c.compare(path+"."+key, want[key], got.(object)[key])
			}
		}
	case []any:
		require.Len(c.t, got, len(want), path)
		for i := range want {
			c.compare(path, want[i], got.([]any)[i])
		}
	case string:
		c.compareText(path, want, got)
	default:
		require.Equal(c.t, want, got, path)
	}
}

func (c *cloud) compareText(path, want string, got any) {
	c.t.Helper()
	require.IsType(c.t, want, got, path)
	if id := anyID.FindString(want); id != "" && c.vars[idVariable(id)] == "" {
		c.vars[idVariable(id)] = anyID.FindString(got.(string))
	}
	if anyTime.MatchString(want) {
		require.Regexp(c.t, anyTime, got, path)
		return
	}
	require.Equal(c.t, c.translate(want), got, path)
}

func TestEverySampleIsSent(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile(filepath.Join("testdata", "scripts", "samples.txt"))
	require.NoError(t, err)
	files, err := os.ReadDir(filepath.Join("testdata", "samples"))
	require.NoError(t, err)
	for _, f := range files {
		require.Contains(t, string(script), "\nsample "+strings.TrimSuffix(f.Name(), ".json")+"\n")
	}
}
