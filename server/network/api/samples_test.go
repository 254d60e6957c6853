package api

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// samples are the recorded requests in an order in which each finds what it refers to.
var samples = []string{"security-group-list-first", "network-create", "network-create-vlan-admin",
	"error-400-unknown-attribute", "error-400-unknown-filter", "error-403-policy", "error-404-network",
	"subnet-create-v4", "rbac-policy-create", "address-scope-create", "subnetpool-create",
	"subnet-create-v6-slaac", "error-412-revision", "network-show-admin", "tags-replace", "network-create-external",
	"subnet-create-external", "network-list-paged", "security-group-create", "security-group-rule-create",
	"security-group-rule-create-bulk", "port-create-full", "router-create", "router-add-interface", "router-show-admin",
	"router-update-routes", "router-add-extraroutes", "port-update-bind-by-nova", "floatingip-create-associated",
	"port-show-active-admin", "port-show-member", "port-list-by-device", "floatingip-show-active",
	"error-409-network-in-use", "error-409-subnet-in-use", "error-409-router-interface-in-use", "port-binding-create",
	"port-binding-activate", "port-binding-list", "port-binding-delete", "floatingip-disassociate",
	"port-create-dhcp-service",
	"quota-details", "quota-update", "availability-zone-list", "agent-list", "address-group-create"}

// ignored are keys whose values the service chooses, or that the recorded cloud has otherwise: its
// hosts use Open vSwitch. Their presence and type are compared all the same.
var ignored = []string{"revision_number", "created_at", "updated_at", "mac_address", "floating_ip_address", "tags",
	"provider:segmentation_id", "vif_type", "binding:vif_type", "href", "message", "used", "description",
	"belongs_to_default_sg", "agent_type", "binary", "topic", "started_at", "heartbeat_timestamp"}

// different are objects that other clouds fill in another way.
var different = []string{"binding:vif_details", "vif_details", "configurations", "availability_zones"}

// exceptions are values that differ from the samples, with the reasons.
var exceptions = map[string]string{
	"floatingip-show-active.floatingip.port_details.status": "the recorded port was not connected by a host",
	"floatingip-disassociate.floatingip.status":             "the recorded host reports the status later",
	"address-group-create.address_group.addresses":          "Neutron returns them in no defined order",
	"port-create-dhcp-service.port.fixed_ips":               "the service's own port needs no SLAAC address",
}

func init() {
	for _, name := range samples { // the recorded cloud has one configured domain for all networks
		exceptions[name+".port.dns_assignment"], exceptions[name+".ports.dns_assignment"] = "domain", "domain"
	}
	for _, name := range []string{"router-create", "router-show-admin", "router-update-routes",
		"router-add-extraroutes"} {
		exceptions[name+".router.external_gateway_info.external_fixed_ips.ip_address"] = "chosen by the service"
	}
}

type sample struct {
	Request struct {
		Method, Path, Role string
		Headers            map[string]string
		Body               any
	}
	Response struct {
		Status int
		Body   any
	}
}

func loadSample(t *testing.T, name string) (s sample) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "samples", name+".json"))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &s), name)
	return s
}

// replay maps the ids of the samples to those that the service chose.
type replay struct {
	t    *testing.T
	ids  map[string]string
	gone map[string]bool // attributes of extensions that are not listed, as RESOURCE.ATTRIBUTE
}

var longID = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}|\b[0-9a-f]{32}\b`)

func (r *replay) translate(text string) string {
	return longID.ReplaceAllStringFunc(text, func(id string) string {
		if known, ok := r.ids[id]; ok {
			return known
		}
		return id
	})
}

// compare demands that have is want, apart from ids and ignored values. kind is the plural name of
// the resource that the value belongs to.
func (r *replay) compare(path, kind string, want, have any) {
	r.t.Helper()
	key := path[strings.LastIndex(path, ".")+1:]
	switch want := want.(type) {
	case map[string]any:
		object, ok := have.(map[string]any)
		require.True(r.t, ok, "%s: %v", path, have)
		if slices.Contains(different, key) {
			return
		}
		if key == "security_group_rules" || key == "security_group_rule" {
			delete(want, "tags") // embedded rules have them in Neutron, and no way to set them
		}
		for name, value := range want {
			if r.gone[kind+"."+name] {
				require.NotContains(r.t, object, name, path)
				continue
			}
			require.Contains(r.t, object, name, path)
			inner := kind
			if r.kind(name) != "" {
				inner = r.kind(name)
			}
			r.compare(path+"."+name, inner, value, object[name])
		}
		delete(object, "auto_floating_ip") // not of Neutron
		delete(object, "loadbalancer")     // a quota that Neutron has left to Octavia
		for name := range object {
			if name != "is_default" { // Neutron leaves it out of some answers
				require.Contains(r.t, want, name, "%s has more than Neutron's", path)
			}
		}
	case []any:
		list, ok := have.([]any)
		require.True(r.t, ok, "%s: %v", path, have)
		if slices.Contains(different, key) || exceptions[path] != "" {
			return
		}
		require.Len(r.t, list, len(want), path)
		for i := range want {
			r.compare(path, kind, want[i], list[i])
		}
	case string:
		text, ok := have.(string)
		if slices.Contains(ignored, key) || exceptions[path] != "" {
			require.True(r.t, ok || want == "", "%s: %v", path, have)
			return
		}
		if longID.MatchString(want) && longID.FindString(want) == want {
			if _, known := r.ids[want]; !known {
				r.ids[want] = text
			}
		}
		require.Equal(r.t, r.translate(want), text, path)
	default:
		if !slices.Contains(ignored, key) {
			require.Equal(r.t, want, have, path)
		}
	}
}

// kind returns the plural name of a resource by a key of a body, or "".
func (r *replay) kind(key string) string {
	for _, k := range []string{"network", "subnet", "port", "router", "floatingip", "security_group",
		"security_group_rule", "agent", "binding"} {
		if key == k || key == k+"s" {
			return k + "s"
		}
	}
	return ""
}

// withoutGone removes attributes of extensions that are not listed from a request.
func (r *replay) withoutGone(body any) {
	o, _ := body.(map[string]any)
	for key, inner := range o {
		if attributes, ok := inner.(map[string]any); ok {
			for name := range attributes {
				if r.gone[r.kind(key)+"."+name] {
					delete(attributes, name)
				}
			}
		}
	}
}

func TestSamples(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.host("host1")
	r := &replay{t: t, gone: map[string]bool{}, ids: map[string]string{"6f1d0c5e8b2a4f7d9e3c1b5a7d9f0e21": "p1",
		"0a9b8c7d6e5f4a3b2c1d0e9f8a7b6c5d": "boss", "3b7d2f6a-5c18-4e90-a2d4-9f0b6c8e1a35": "i-1",
		"c4e2a0f19d7b4c6e8a1f3b5d7c9e0a12": "p2"}}
	for _, row := range table(t, "attributes.tsv") {
		r.gone[row["resource"]+"."+row["attribute"]] = !served(row["extension"])
	}
	for _, name := range []string{"routers.conntrack_helpers", "routers.enable_ndp_proxy",
		"agents.resources_synced"} {
		r.gone[name] = true
	}
	roles := map[string]string{"admin": admin, "member": member, "service": serviceFor}
	for _, name := range samples {
		s := loadSample(t, name)
		r.withoutGone(s.Request.Body)
		body := ""
		if s.Request.Body != nil {
			text, err := json.Marshal(s.Request.Body)
			require.NoError(t, err)
			body = r.translate(string(text))
		}
		var header []string
		for k, v := range s.Request.Headers {
			header = append(header, k+": "+v)
		}
		switch name {
		case "port-binding-create":
			c.host("host2")
		case "port-show-active-admin":
			c.wired(r.ids["19a0a98b-b099-5bfd-8e26-6d81e61b67c0"])
		}
		path := strings.TrimPrefix(r.translate(s.Request.Path), "/v2.0")
		path = strings.Replace(path, "agent_type=L3%20agent", "host=host1", 1) // there is one agent for all
		a := c.do(roles[s.Request.Role], s.Request.Method, path, body, header...)
		require.Equal(t, s.Response.Status, a.status, "%s: %s", name, a.body)
		if s.Response.Body == nil {
			continue
		}
		var have any
		require.NoError(t, json.Unmarshal(a.body, &have), "%s: %s", name, a.body)
		r.compare(name, "", s.Response.Body, have)
	}
}

// TestEverySampleIsReplayed fails for a sample that is not in the list.
func TestEverySampleIsReplayed(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join("testdata", "samples", "*.json"))
	require.NoError(t, err)
	for _, f := range files {
		require.Contains(t, samples, strings.TrimSuffix(filepath.Base(f), ".json"))
	}
	require.Len(t, files, len(samples), fmt.Sprint(files))
}
