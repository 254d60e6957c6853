package docs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// TestOpenAPI compares the document of /v1 with the route tables, and the manual's reference with the document. It
// writes both if -rewrite is set.
func TestOpenAPI(t *testing.T) {
	t.Parallel()
	all := pages(t)
	own := all[slices.IndexFunc(all, func(p page) bool { return p.file == nativePage })]
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", " ")
	require.NoError(t, encoder.Encode(describe(t, own.services)))
	for name, want := range map[string]string{
		"server/native/openapi.json":        text.String(),
		"website/docs/fields/" + nativePage: referencePage(t, text.Bytes()),
	} {
		path := filepath.Join("..", "..", name)
		if *rewrite {
			require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
		}
		if have, err := os.ReadFile(path); err != nil || string(have) != want {
			t.Errorf("%s does not match the route tables (%v): run `make docs` and commit the result\n%s", name, err,
				firstDifference(string(have), want))
		}
	}
}

const nativePage = "native.md"

// object is a part of an OpenAPI document.
type object = map[string]any

func ref(kind, name string) object { return object{"$ref": "#/components/" + kind + "/" + name} }

// failures explains the statuses of errors.
var failures = map[int]string{
	400: "The request is invalid. For a job, `errors` lists all mistakes.",
	401: "The token is missing, has expired or was revoked.",
	403: "A rule or a quota does not allow the request.",
	404: "The resource does not exist, or the caller may not see it.",
	409: "The present state does not allow the request.",
	429: "A rate limit applies, or the server is busy. `Retry-After` may have the seconds to wait.",
	503: "The leader, a host or another region does not answer. A write may have happened.",
}

func failureName(status int) string { return strings.ReplaceAll(http.StatusText(status), " ", "") }

func describe(t *testing.T, services []*httpapi.Service) object {
	c := &components{t: t, schemas: map[string]object{}, comments: readComments(t, "api", "server/native")}
	paths, ids := map[string]object{}, map[string]bool{}
	for _, s := range services {
		for _, r := range s.Routes {
			require.NotNil(t, r.Doc, "%s %s%s has no Doc", r.Method, s.Prefix, r.Path)
			require.False(t, ids[r.Doc.ID], "two routes have the id %s", r.Doc.ID)
			ids[r.Doc.ID] = true
			paths[s.Prefix+r.Path] = object{}
			c.requestBody(&r) // before all answers, so that a type in both has the form that requests need
		}
	}
	for _, s := range services {
		for _, r := range s.Routes {
			paths[s.Prefix+r.Path][strings.ToLower(r.Method)] = c.operation(s.Prefix+r.Path, &r)
		}
	}
	failure := c.content(services[0].Errors.Body(&httpapi.Fault{}, nil))
	responses := object{"OtherFailure": object{"description": "Any other error.", "content": failure}}
	for status, text := range failures {
		responses[failureName(status)] = object{"description": text, "content": failure}
	}
	return object{
		"openapi": "3.1.0",
		"info": object{"title": "Kilonova", "version": "1", "description": "The functions of Kilonova that the " +
			"OpenStack APIs lack. Later releases add routes, fields and states, so ignore those that you do not know."},
		"servers":  []object{{"url": "/", "description": "Any server of the cluster."}},
		"security": []object{{"token": []string{}}},
		"paths":    paths,
		"components": object{"schemas": c.schemas, "responses": responses,
			"parameters": object{"RegionName": c.parameter("query", "region", false, object{"type": "string"})},
			"securitySchemes": object{"token": object{"type": "apiKey", "in": "header", "name": "X-Auth-Token",
				"description": "A token of the Identity API, for a project or the system."}}},
	}
}

var pathVariable = regexp.MustCompile(`\{(\w+)\}`)

func (c *components) operation(path string, r *httpapi.Route) object {
	var parameters []object
	for _, m := range pathVariable.FindAllStringSubmatch(path, -1) {
		parameters = append(parameters, c.parameter("path", m[1], true, object{"type": "string"}))
	}
	var query struct {
		Properties map[string]object
		Required   []string
	}
	convert(c.t, r.Query, &query)
	for _, name := range slices.Sorted(maps.Keys(query.Properties)) {
		form := queryValue(name, query.Properties[name])
		parameters = append(parameters, c.parameter("query", name, slices.Contains(query.Required, name), form))
	}
	for _, name := range r.Doc.Headers {
		parameters = append(parameters, c.parameter("header", name, false, object{"type": "string"}))
	}
	op := object{"operationId": r.Doc.ID, "summary": r.Doc.Summary, "tags": strings.Split(path, "/")[2:3],
		"parameters": append(parameters, ref("parameters", "RegionName")),
		"responses":  c.responses(r, query.Properties["index"] != nil)}
	if r.Rule == httpapi.Anyone {
		op["description"], op["security"] = "It needs no token.", []object{}
	} else {
		op["description"] = fmt.Sprintf("Rule %s, by default for %s.", ruleName(r), defaultRole(r))
	}
	if content := c.requestBody(r); content != nil {
		op["requestBody"] = object{"required": r.Body != nil, "content": content} // raw data may be empty
	}
	return op
}

func (c *components) responses(r *httpapi.Route, hasIndex bool) map[string]object {
	all := map[string]object{"default": ref("responses", "OtherFailure")}
	for status := range failures {
		all[strconv.Itoa(status)] = ref("responses", failureName(status))
	}
	success := cmp.Or(r.Status, http.StatusOK)
	forms := map[int]any{success: r.Doc.Returns}
	maps.Copy(forms, r.Doc.Others)
	if _, upgrades := forms[http.StatusSwitchingProtocols]; upgrades {
		delete(forms, success) // only the handler of consoles sees it
	}
	for status, form := range forms {
		response := object{"description": http.StatusText(status)}
		if form != nil {
			response["content"] = c.content(form)
		}
		if hasIndex && status == success {
			response["headers"] = object{"X-Kilonova-Index": object{"required": true, "schema": integer(),
				"description": "The log index of the answer, for the parameter `index`."}}
		}
		all[strconv.Itoa(status)] = response
	}
	return all
}

// digits matches the patterns of parameters that are numbers.
var digits = regexp.MustCompile(`^\^(\[[01]-9\])+\{[0-9,]+\}\$$`)

// queryValue returns the type of a parameter in a client. For the server all are texts.
func queryValue(name string, form object) object {
	pattern, _ := form["pattern"].(string)
	choices, _ := form["enum"].([]any)
	switch {
	case name == "table" || name == "rule":
		return object{"type": "array", "items": form}
	case slices.Contains(choices, "true"):
		return object{"type": "boolean"}
	case digits.MatchString(pattern):
		return integer()
	}
	return form
}

func (c *components) parameter(in, name string, required bool, form object) object {
	p := object{"in": in, "name": name, "schema": form}
	if required {
		p["required"] = true
	}
	if in != "path" {
		require.Contains(c.t, parameterTexts, name, "explain the parameter in parameterTexts")
		p["description"] = parameterTexts[name]
	}
	return p
}

// parameterTexts explains the parameters and headers. A name has one meaning in all routes.
var parameterTexts = map[string]string{
	"active":              "Only those that are running.",
	"all_projects":        "Those of all projects; for administrators.",
	"allow_authority":     "Accept that the authoritative region goes back.",
	"allow_no_return":     "Accept that the servers cannot keep the present state.",
	"allow_other_cluster": "Accept that the state of another cluster replaces instances.",
	"allow_running":       "Accept that the saved state has running operations.",
	"by":                  "What fails together. The default is a host.",
	"check_index":         "Answer 409 unless a plan would have this `check_index`. `0` wants a new job.",
	"console":             "The guest's console, also if the group has a command.",
	"degraded":            "Only those that are not healthy.",
	"every":               "Send at most one line in this time, such as `250ms`; at most `10s`.",
	"failed":              "Only those that have failed.",
	"flavor":              "With `view`, only those with the flavor of this name or id.",
	"force":               "Override the checks that permit it.",
	"from":                "The index of the first chunk.",
	"host":                "Only those of the host with this name or id; for administrators.",
	"host_down":           "Only those whose host is down.",
	"id":                  "The id of the resource, or the name of a key pair.",
	"images_from":         "Plan as if missing images had been copied from this region.",
	"index":               "Wait for a change after this value of `X-Kilonova-Index`.",
	"instance":            "Only those of the instance with this id.",
	"job":                 "Only those of the job with this name.",
	"key":                 "The key of the object.",
	"kind":                "The kind of the operations or the resource, such as `create` or `image`.",
	"limit":               "The most items in the answer.",
	"local":               "Leave out the other regions.",
	"log_level":           "The lowest level: `trace`, `debug`, `info` (the default), `warn` or `error`.",
	"marker":              "Continue after this item. The last answer has it in `next` or `marker`.",
	"name":                "In a list, only those with this name. In an upload, the name of the file.",
	"offset":              "With `instance`, only what follows the `offset` of an earlier answer.",
	"prefix":              "Only the keys that begin with this text.",
	"project":             "The id of another project than the token's; for administrators.",
	"purge":               "Also delete the record, and of a job its ports and floating IPs.",
	"range":               "The time that the points cover. The default is an hour.",
	"region":              "The region that answers. The default is that of the server.",
	"rollout":             "Marks the submissions that a rollout makes.",
	"rule":                "The names of rules. The default is all.",
	"seconds":             "The length of the profile `cpu`, from 1 to 999. The default is 10.",
	"session":             "The `session` of the import or export.",
	"sort":                "What the first rows use most. The default is `cpu`.",
	"stale":               "Answer from this server's state, also without a leader.",
	"state":               "With `view`, only those in this state.",
	"table":               "The tables whose changes to send. The default is all but `notifications`.",
	"tail":                "Only so many of the last lines.",
	"text":                "With `view`, only those with this text in the name or an address, or first in the id.",
	"version":             "The version of the job or object. The default is the newest.",
	"version_marker":      "With `versions`, that of the last answer.",
	"versions":            "Also list earlier versions and delete markers.",
	"view":                "Answer with short rows. A list then has only `total` and `columns`.",
	"volumes":             "With `purge`, also delete the volumes.",
	"wait":                "The longest wait for `index`, such as `30s`. The default is `5m`, the most `10m`.",
	"zone":                "Only this availability zone.",

	"If-None-Match":         "With `*`, answer 412 if the key exists.",
	"X-Kilonova-Passphrase": "The passphrase that encrypts the snapshot.",
}
