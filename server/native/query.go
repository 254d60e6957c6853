package native

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// querySchema returns the schema of a route's query parameters: extra, and those of view. Unknown
// parameters are refused, because a misspelt filter would otherwise return unfiltered results.
func querySchema(extra string) *schema.Schema {
	return schema.Must(`{"type": "object", "additionalProperties": false, "properties": {` + extra + `
		"index": {"type": "string", "pattern": "^[0-9]{1,19}$"},
		"wait": {"type": "string"},
		"stale": {"type": "string", "enum": ["true", "false", ""]}}}`)
}

const paging = `"limit": {"type": "string", "pattern": "^[0-9]{1,9}$"}, "marker": {"type": "string"},`

const columnsView = `"view": {"type": "string", "enum": ["columns"]}, "state": {"type": "string"},
	"text": {"type": "string", "maxLength": 255, "pattern": "^[^\\x00]*$"},`

var (
	showQuery      = querySchema("")
	hostsQuery     = querySchema(paging + columnsView)
	instancesQuery = querySchema(paging + columnsView +
		`"flavor": {"type": "string"}, "host": {"type": "string"}, "name": {"type": "string"}, "project": {"type": "string"},
		"host_down": {"type": "string", "enum": ["true", "false", ""]},
		"all_projects": {"type": "string", "enum": ["true", "false", ""]},`)
	operationsQuery = querySchema(paging +
		`"instance": {"type": "string"}, "active": {"type": "string", "enum": ["true", "false", ""]},
		"failed": {"type": "string", "enum": ["true", "false", ""]},
		"kind": {"type": "string"}, "host": {"type": "string"},
		"all_projects": {"type": "string", "enum": ["true", "false", ""]},`)
	volumesQuery = querySchema(paging +
		`"name": {"type": "string"}, "project": {"type": "string"},
		"degraded": {"type": "string", "enum": ["true", "false", ""]},
		"all_projects": {"type": "string", "enum": ["true", "false", ""]},`)
	streamQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"index": {"type": "string", "pattern": "^[0-9]{1,19}$"}, "table": {"type": "string"},
		"view": {"type": "string", "enum": ["row"]}, "every": {"type": "string"},
		"all_projects": {"type": "string", "enum": ["true", "false", ""]}}}`)
	forceQuery = flagsQuery("force")
	joinSchema = schema.Must(
		`{"type": "object", "additionalProperties": false, "required": ["addresses"], "properties": {
		"addresses": {"type": "array", "minItems": 1, "maxItems": 100, "items": {"type": "string", "minLength": 1, "maxLength": 300}}}}`)
)

// flag returns a boolean query parameter. A parameter without a value is true.
func flag(r *httpapi.Request, name string) bool {
	q := r.Query()
	return q.Has(name) && q.Get(name) != "false"
}

// flagsQuery returns the schema of a query that has only boolean parameters.
func flagsQuery(names ...string) *schema.Schema {
	var properties []string
	for _, name := range names {
		properties = append(properties, `"`+name+`": {"type": "string", "enum": ["true", "false", ""]}`)
	}
	return onlyParameter(strings.Join(properties, ", "))
}
