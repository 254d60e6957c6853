package api

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

const (
	namespaces    = "/v2/metadefs/namespaces"
	cpuNamespace  = namespaces + "/OS::CPU"
	someProperty  = `{"name": "new", "title": "New", "type": "string"}`
	cpuDefinition = `{"namespace": "OS::CPU", "visibility": "public", "description": "CPUs",
		"resource_type_associations": [{"name": "flavor", "prefix": "hw:"}, {"name": "volume"}],
		"properties": {"cores": {"title": "Cores", "type": "integer", "default": 9007199254740993, "unknown": 1}},
		"objects": [{"name": "a b", "required": ["x"], "properties": {"x": {"title": "X", "type": "string"}}}],
		"tags": [{"name": "fast"}]}`
)

func (c *cloud) call(token, method, path, body string, header ...string) answer {
	c.t.Helper()
	return c.do(token, method, path, strings.NewReader(body), append(header, "Content-Type: application/json")...)
}

// listed returns one field of each element in a list, separated by spaces.
func (c *cloud) listed(token, path, list, field string) string {
	c.t.Helper()
	var names []string
	for _, v := range c.get(token, path).want(c.t, 200).json(c.t)[list].([]any) {
		names = append(names, v.(map[string]any)[field].(string))
	}
	return strings.Join(names, " ")
}

func TestMetadefRequests(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	created := c.call(admin, "POST", namespaces, cpuDefinition).want(t, 201, `"owner":"boss"`, `"protected":false`)
	require.Equal(t, c.url+"/image"+cpuNamespace, created.Header.Get("Location"))
	for _, r := range []struct {
		method, path, body string
		status             int
		says               string
	}{
		{"GET", "", "", 200, `"cores":{"default":9007199254740993,"title":"Cores","type":"integer"}`},
		{"GET", "?resource_type=flavor", "", 200, `"hw:cores":`},
		{"GET", "?resource_type=flavor", "", 200, `"required":["hw:x"]`},
		{"GET", "?resource_type=none", "", 200, `"required":["x"]`},
		{"GET", "/properties/hw:cores?resource_type=flavor", "", 200, `"name":"cores"`},
		{"GET", "/properties/cores?resource_type=flavor", "", 404, "does not start with"},
		{"GET", "/properties/cores?resource_type=none", "", 404, "resource-type=none"},
		{"POST", "/properties", `{"name": "p", "title": "P", "type": "string", "pattern": "(?!x)"}`, 201, `"name":"p"`},
		{"POST", "/properties", `{"name": "p", "type": "string"}`, 400, "schema 'property'"},
		{"PUT", "/properties/p", `{"name": "cores", "title": "P", "type": "string"}`, 409, "already exists"},
		{"PUT", "/properties/p", someProperty, 200, `"name":"new"`},
		{"GET", "/properties/p", "", 404, "property with name=p was not found in namespace=OS::CPU."},
		{"DELETE", "/properties/new", "", 204, ""},
		{"GET", "/objects/a%20b", "", 200, `"self":"/v2/metadefs/namespaces/OS::CPU/objects/a%20b"`},
		{"POST", "/objects", `{"name": "a b"}`, 409, "already exists"},
		{"POST", "/objects", `{"name": "a\u0000"}`, 400, "Invalid object name"},
		{"POST", "/objects", `{"name": "o", "self": "x"}`, 403, "Attribute 'self' is read-only."},
		{"POST", "/objects", `[]`, 400, ""},
		{"POST", "/objects", `{"name": "o", "description": "d"}`, 201, `"description":"d"`},
		{"PUT", "/objects/o", `{"name": "a/b"}`, 200, `"name":"a/b"`},
		{"DELETE", "/objects/a%2Fb", "", 204, ""},
		{"POST", "/tags/FAST", "", 409, "case insensitive"},
		{"POST", "/tags/" + strings.Repeat("x", 81), "", 400, "Invalid tag name"},
		{"POST", "/tags/slow", "", 201, `"created_at":`},
		{"PUT", "/tags/slow", `{"name": "Slow"}`, 200, `"name":"Slow"`},
		{"DELETE", "/tags/Slow", "", 204, ""},
		{"POST", "/resource_types", `{"name": "flavor"}`, 409, "already exists"},
		{"POST", "/resource_types", `{"name": "image", "properties_target": "t"}`, 201, `"properties_target":"t"`},
		{"DELETE", "/resource_types/image", "", 204, ""},
		{"DELETE", "/resource_types/image", "", 404, ""},

		{"PUT", "", `{"namespace": "OS::CPU", "protected": true}`, 200, `"visibility":"private"`},
		{"DELETE", "", "", 403, "namespace OS::CPU is protected and cannot be deleted."},
		{"DELETE", "/objects", "", 403, "is protected"},
		{"DELETE", "/properties", "", 403, "is protected"},
		{"DELETE", "/tags", "", 403, "is protected"},
		{"DELETE", "/objects/a%20b", "", 403, "object a b is protected"},
		{"DELETE", "/properties/cores", "", 403, "is protected"},
		{"DELETE", "/tags/fast", "", 403, "is protected"},
		{"DELETE", "/resource_types/flavor", "", 403, "is protected"},
		{"PUT", "", `{"namespace": "OS::CPU"}`, 200, `"protected":false`},
		{"DELETE", "/objects", "", 204, ""},
		{"GET", "/objects", "", 200, `"objects":[]`},
		{"DELETE", "/properties", "", 204, ""},
		{"GET", "/properties", "", 200, `{"properties":{}}`},
		{"DELETE", "/tags", "", 204, ""},
		{"GET", "/tags", "", 200, `{"tags":[]}`},
		{"PUT", "", `{"namespace": "renamed"}`, 200, ""},
		{"GET", "", "", 404, "Metadata definition namespace=OS::CPU was not found."},
	} {
		before := persisted(t, c.core)
		a := c.call(admin, r.method, cpuNamespace+r.path, r.body)
		require.Equal(t, r.status, a.StatusCode, "%s %s: %s", r.method, r.path, a.body)
		require.Contains(t, string(a.body), r.says, "%s %s", r.method, r.path)
		if r.status >= 400 {
			require.Equal(t, before, persisted(t, c.core), "%s %s", r.method, r.path)
		}
	}
	deleted := c.call(admin, "DELETE", namespaces+"/renamed", "").want(t, 204)
	require.Empty(t, deleted.Header.Get("Content-Type"))
	require.Equal(t, "flavor image volume", c.listed(reader, "/v2/metadefs/resource_types", "resource_types", "name"))

	c.call(admin, "POST", namespaces, `{"namespace": "x", "tags": [{"name": "a"}, {"name": "a"}]}`).want(t, 409)
	c.call(admin, "POST", namespaces, `{"namespace": "x", "objects": [{"Name": "a"}]}`).want(t, 400)
	c.call(admin, "POST", namespaces, `{"namespace": "x", "resource_type_associations": [{"name": "a", "prefix": "`+
		strings.Repeat("x", 81)+`"}]}`).want(t, 400)
	c.get(admin, namespaces+"/x").want(t, 404)
}

// Clients validate responses with the schemas that the service publishes.
func TestMetadefResponsesMatchTheirSchemas(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	c.call(admin, "POST", namespaces, cpuDefinition).want(t, 201)
	for name, path := range map[string]string{"namespaces": namespaces, "namespace": cpuNamespace,
		"objects": cpuNamespace + "/objects", "object": cpuNamespace + "/objects/a%20b",
		"properties": cpuNamespace + "/properties", "property": cpuNamespace + "/properties/cores",
		"tags": cpuNamespace + "/tags", "tag": cpuNamespace + "/tags/fast",
		"resource_types": cpuNamespace + "/resource_types"} {
		published := c.get(reader, "/v2/schemas/metadefs/"+name).want(t, 200).body
		s := schema.Must(regexp.MustCompile(`"format":"[a-z-]+",`).ReplaceAllString(string(published), ""))
		require.NoError(t, s.Validate(c.get(reader, path).want(t, 200).body, 0), name)
	}
	c.get(reader, "/v2/schemas/metadefs/resource_type").want(t, 200, `"name":"resource_type_association"`)
}

// Every route refuses writes of users, and answers for a hidden namespace as for a missing one.
func TestMetadefAccess(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	private := strings.Replace(cpuDefinition, `"visibility": "public"`, `"owner": "p1"`, 1)
	c.call(member, "POST", namespaces, private).want(t, 403, "complete add_metadef_namespace action")
	requests := [][3]string{{"GET", ""}, {"GET", "/objects"}, {"GET", "/objects/a%20b"}, {"GET", "/properties"},
		{"GET", "/properties/cores"}, {"GET", "/properties/hw:cores?resource_type=flavor"}, {"GET", "/tags"},
		{"GET", "/tags/fast"}, {"GET", "/resource_types"},
		{"PUT", "", `{"namespace": "x"}`}, {"POST", "/objects", `{"name": "x"}`},
		{"PUT", "/objects/a%20b", `{"name": "x"}`}, {"POST", "/properties", someProperty},
		{"PUT", "/properties/cores", someProperty}, {"POST", "/tags", `{"tags": []}`}, {"POST", "/tags/x"},
		{"PUT", "/tags/fast", `{"name": "x"}`}, {"POST", "/resource_types", `{"name": "x"}`},
		{"DELETE", ""}, {"DELETE", "/objects"}, {"DELETE", "/objects/a%20b"}, {"DELETE", "/properties"},
		{"DELETE", "/properties/cores"}, {"DELETE", "/tags"}, {"DELETE", "/tags/fast"},
		{"DELETE", "/resource_types/flavor"}}
	missing := c.get(other, cpuNamespace).want(t, 404).body
	c.call(admin, "POST", namespaces, private).want(t, 201)
	for _, r := range requests {
		want := 403
		if r[0] == "GET" {
			want = 200
		}
		c.call(member, r[0], cpuNamespace+r[1], r[2]).want(t, want)
	}
	for _, rules := range []string{"{}", "metadef_admin: '@'\nget_metadef_namespace: '@'\nget_metadef_tags: '@'\n"} {
		c.policy(rules)
		for _, r := range requests {
			c.call(other, r[0], cpuNamespace+r[1], r[2]).want(t, 404, string(missing))
		}
		c.get(other, namespaces+"?marker=OS::CPU").want(t, 404, string(missing))
		require.Empty(t, c.listed(other, namespaces, "namespaces", "namespace"))
	}
	c.call(member, "POST", cpuNamespace+"/tags/x", "").want(t, 201)

	c.policy("add_metadef_namespace: '@'\nget_metadef_namespace: '!'\n")
	c.call(member, "POST", namespaces, `{"namespace": "x", "tags": [{"name": "x"}]}`).want(t, 403, "add_metadef_tag")
	c.call(member, "DELETE", cpuNamespace, "").want(t, 404)
	require.Empty(t, c.listed(member, namespaces, "namespaces", "namespace"))
}

func TestMetadefLists(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	for _, body := range []string{`"b", "owner": "p1"`, `"hidden"`, `"c", "visibility": "public"`,
		`"a", "visibility": "public", "resource_type_associations": [{"name": "flavor"}]`} {
		c.call(admin, "POST", namespaces, `{"namespace": `+body+`}`).want(t, 201)
	}
	for query, want := range map[string]string{"": "a c b", "sort_dir=asc": "b c a", "sort_key=namespace": "c b a",
		"visibility=private": "b", "resource_types=image,flavor": "a", "resource_types=image": "", "limit=0": "",
		"marker=c&limit=1": "b", "marker=a&visibility=private": "b", "sort_key=visibility&sort_dir=asc": "b c a"} {
		require.Equal(t, want, c.listed(reader, namespaces+"?"+query, "namespaces", "namespace"), query)
	}
	for _, query := range []string{"limit=x", "limit=-1", "sort_dir=up", "sort_key=size", "visibility=shared"} {
		c.get(reader, namespaces+"?"+query).want(t, 400)
	}
	next := c.get(reader, namespaces+"?limit=2").json(t)["next"]
	require.Equal(t, namespaces+"?limit=2&marker=c", next)
	require.NotContains(t, c.get(reader, next.(string)).json(t), "next")

	const tags = namespaces + "/a/tags"
	c.call(admin, "POST", tags+"/old", "").want(t, 201)
	c.call(admin, "POST", tags, `{"tags": [{"name": "y"}, {"name": "z"}]}`).want(t, 201)
	c.call(admin, "POST", tags, `{"tags": [{"name": "x"}]}`, "X-Openstack-Append: True").want(t, 201)
	require.Equal(t, "x z y", c.listed(reader, tags, "tags", "name"))
	require.Equal(t, "y", c.listed(reader, tags+"?sort_key=name&sort_dir=asc&marker=x&limit=1", "tags", "name"))
	c.get(reader, tags+"?marker=old").want(t, 404)
}

func TestMetadefNamespaceIsBounded(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	c.call(admin, "POST", namespaces, cpuDefinition).want(t, 201)
	for i, status := range []int{201, 201, 413} {
		body, err := json.Marshal(object{"name": fmt.Sprint(i), "description": strings.Repeat("x", 100<<10)})
		require.NoError(t, err)
		c.call(admin, "POST", cpuNamespace+"/objects", string(body)).want(t, status)
	}
}

func TestMetadefConcurrentChangesAreKept(t *testing.T) {
	t.Parallel()
	c := newCloud(t, nil)
	c.call(admin, "POST", namespaces, cpuDefinition).want(t, 201)
	var wg sync.WaitGroup
	for i := range 10 {
		wg.Go(func() {
			assert.Equal(t, 201, c.call(admin, "POST", fmt.Sprint(cpuNamespace, "/tags/", i), "").StatusCode)
		})
	}
	wg.Wait()
	require.Len(t, strings.Fields(c.listed(admin, cpuNamespace+"/tags", "tags", "name")), 11)
}
