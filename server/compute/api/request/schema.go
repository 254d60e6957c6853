// Package request has the parts of request schemas that all resources of the Compute API share.
package request

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// Schemas of requests follow Nova's JSON schemas (nova/api/openstack/compute/schemas). Package
// schema documents the keywords for microversions, such as x-min.

// shared replaces words with @ by the schemas that many fields have in common.
var shared = strings.NewReplacer(
	`@name`, fmt.Sprintf(`{"type": "string", "minLength": 1, "maxLength": %d, "format": "name"}`, compute.MaxText),
	`@bool`,
	`{"type": ["boolean", "string"], "enum": [true, "True", "TRUE", "true", "1", "ON", "On", "on", "YES", "Yes", "yes",
		false, "False", "FALSE", "false", "0", "OFF", "Off", "off", "NO", "No", "no"]}`,
	`@count`, `{"type": ["integer", "string"], "pattern": "^[0-9]*$", "minimum": 1, "minLength": 1}`,
	`@limit`, `{"type": ["integer", "string"], "pattern": "^[0-9]*$", "minimum": 0, "minLength": 1}`,
	`@size`, `{"type": ["integer", "string"], "pattern": "^[0-9]+$", "minimum": 0, "maximum": 2147483647}`,
	`@amount`, `{"type": ["integer", "string"], "pattern": "^[0-9]+$", "minimum": 1, "maximum": 2147483647}`,
	`@uuid`, `{"type": "string", "format": "uuid"}`,
	`@hostnamePattern`, strconv.Quote(compute.HostnamePattern),
	`@host`, `{"type": "string", "pattern": "^[a-zA-Z0-9-._]*$", "minLength": 1, "maxLength": 255}`,
	`@regex`, `{"type": "string", "format": "filter", "minLength": 1}`,
	`@text255`, fmt.Sprintf(`{"type": "string", "maxLength": %d}`, compute.MaxText),
	`@text`, `{"type": "string"}`,
	`@time`, `{"type": "string", "format": "date-time"}`,
	`@tag`, fmt.Sprintf(`{"type": "string", "pattern": %q, "minLength": 1, "maxLength": %d}`, compute.TagPattern,
		compute.MaxTagLength),
	`@any`, `{}`,
	`@printable`, strconv.Quote(compute.PrintablePattern),
	`@metadataKey`, strconv.Quote(compute.MetadataKeyPattern),
	`@maxText`, strconv.Itoa(compute.MaxText),
	`@maxTags`, strconv.Itoa(instances.MaxInstanceTags),
	`@maxUserData`, strconv.Itoa(compute.MaxUserData),
	`@maxCerts`, strconv.Itoa(compute.MaxTrustedCerts),
)

// Schema returns the schema in doc, in which it replaces words such as @name and @uuid.
func Schema(doc string) *schema.Schema { return schema.Must(shared.Replace(doc)) }

// NoQuery is the query schema of routes without parameters. Unknown parameters are ignored before
// 2.102 and refused from then on.
var NoQuery = Schema(`{"type": "object", "properties": {}, "x-closed-from": 102}`)

// Action returns the schema of an action's body: an object with one key, whose value has the given
// schema.
func Action(key, value string) *schema.Schema {
	return Schema(`{"type": "object", "additionalProperties": false, "required": ["` + key + `"], "properties": {"` +
		key + `": ` + value + `}}`)
}
