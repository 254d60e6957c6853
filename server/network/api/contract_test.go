package api

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/network"
)

// table reads a file of testdata: the first line that is no comment names the columns.
func table(t *testing.T, name string) (rows []map[string]string) {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata", name))
	require.NoError(t, err)
	defer func() { _ = f.Close() }()
	var columns []string
	for lines := bufio.NewScanner(f); lines.Scan(); {
		cells := strings.Split(lines.Text(), "\t")
		switch {
		case strings.HasPrefix(lines.Text(), "#"):
		case columns == nil:
			columns = cells
		default:
			row := map[string]string{}
			for i, cell := range cells {
				row[columns[i]] = cell
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// served reports whether an extension is listed.
func served(alias string) bool {
	for _, e := range extensions {
		if e.alias == alias {
			return true
		}
	}
	return alias == "core" || alias == "versions" || alias == "root"
}

// described returns the row of an attribute as the table of the contract has it.
func (k *resource[ID, T, S]) described(name string) map[string]string {
	a := k.attribute(name)
	if a == nil {
		return nil
	}
	yes := func(on bool) string {
		if on {
			return "yes"
		}
		return ""
	}
	row := map[string]string{"create": yes(a.use&creates != 0), "update": yes(a.use&updates != 0),
		"sort": yes(a.use&sorts != 0), "filter": yes(a.filter != nil), "visible": "yes", "default": ""}
	if a.use&hidden != 0 {
		row["visible"] = "no"
	}
	if a.use&creates != 0 {
		def, _ := json.Marshal(a.def)
		switch row["default"] = string(def); {
		case a.use&required != 0:
			row["default"] = "required"
		case a.name == "project_id":
			row["default"] = "caller's"
		case a.def == any(unset):
			row["default"] = "unset"
		}
	}
	return row
}

// TestAttributes compares the tables of attributes with Neutron's.
func TestAttributes(t *testing.T) {
	t.Parallel()
	k := newKinds(network.New(nil, network.Options{}))
	kinds := map[string]interface {
		described(string) map[string]string
	}{"networks": k.networks, "subnets": k.subnets,
		"rbac_policies": k.shares, "subnetpools": k.pools, "address_scopes": k.scopes,
		"default_security_group_rules": k.defaults, "segments": k.segments,
		"ports": k.ports, "routers": k.routers, "floatingips": k.floatingIPs, "security_groups": k.groups,
		"port_forwardings":     k.forwardings,
		"security_group_rules": k.rules, "address_groups": k.addresses}
	kinds["policies"], kinds["trunks"] = k.qos.policies, k.trunks
	for name, rules := range k.qos.rules {
		kinds[string(name)+"_rules"] = rules
	}
	checked := 0
	for _, want := range table(t, "attributes.tsv") {
		kind := kinds[want["resource"]]
		if kind == nil {
			continue
		}
		name := want["resource"] + " " + want["attribute"]
		have := kind.described(want["attribute"])
		if !served(want["extension"]) {
			require.Nil(t, have, "%s belongs to an extension that is not listed", name)
			continue
		}
		require.NotNil(t, have, name)
		for column, value := range have {
			require.Equal(t, want[column], value, "%s: %s", name, column)
		}
		checked++
	}
	require.Greater(t, checked, 100)
}

// TestAttributesOverHTTP tries each attribute of the contract: requests that may not set it, filter
// or sort by it are refused, and others find the object that has the value.
func TestAttributesOverHTTP(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	w := newWorld(c)
	for _, row := range table(t, "attributes.tsv") {
		path, ok := w.paths[row["resource"]]
		if !ok {
			continue
		}
		name := row["attribute"]
		kind := strings.Replace(strings.TrimSuffix(row["resource"], "s"), "policie", "policy", 1)
		value := fmt.Sprintf(`{"%s": {"%s": {}}}`, kind, name) // an object is valid for none of them
		if row["create"] == "" || !served(row["extension"]) {
			c.post(admin, path.all, value).refused(400, "HTTPBadRequest")
		}
		if kind != "security_group_rule" && (row["update"] == "" || !served(row["extension"])) {
			c.put(admin, path.one, value).refused(400, "HTTPBadRequest")
		}
		sorted := c.get(admin, path.all+"?sort_dir=desc&sort_key="+name)
		if row["sort"] == "yes" && served(row["extension"]) {
			sorted.want(200)
		} else {
			sorted.refused(400, "HTTPBadRequest")
		}
		have := c.get(admin, path.one).want(200).json(kind)[name]
		text := fmt.Sprint(have)
		switch have := have.(type) {
		case float64:
			text = fmt.Sprintf("%.0f", have)
		case nil, []any, map[string]any:
			text = "1"
		}
		found := c.get(admin, path.all+"?"+name+"="+strings.ReplaceAll(text, "+", "%2B"))
		switch {
		case row["filter"] != "yes" || !served(row["extension"]):
			found.refused(400, "HTTPBadRequest")
		case name == "fixed_ips":
			found.refused(400, "HTTPBadRequest") // has a form of its own
		case have != nil && text != "1":
			require.NotEmpty(t, found.list(row["resource"]), "%s %s=%s", path.all, name, text)
		default:
			found.want(200)
		}
	}
}

// world has one resource of each kind.
type world struct{ paths map[string]resourcePaths }

type resourcePaths struct{ all, one string }

func newWorld(c *cloud) world {
	c.t.Helper()
	c.host("host1")
	public, _ := c.external()
	n, s := c.network(admin, "blue")
	r := c.make(admin, "router", `"name": "edge", "external_gateway_info": {"network_id": "`+public+`"}`)
	c.put(admin, "/routers/"+r+"/add_router_interface", `{"subnet_id": "`+s+`"}`).want(200)
	g := c.make(admin, "security_group", `"name": "web"`)
	p := c.make(admin, "port", `"network_id": "`+n+`", "security_groups": ["`+g+`"], "device_id": "i1",
		"device_owner": "compute:nova", "binding:host_id": "host1"`)
	f := c.make(admin, "floatingip", `"floating_network_id": "`+public+`", "port_id": "`+p+`"`)
	rule := c.make(admin, "security_group_rule", `"security_group_id": "`+g+`", "direction": "ingress",
		"protocol": "tcp", "port_range_min": 22, "port_range_max": 23, "remote_ip_prefix": "192.0.2.0/24"`)
	w := world{map[string]resourcePaths{}}
	w.paths["rbac_policies"] = resourcePaths{"/rbac-policies", c.share(admin, "network", n, "shared", "p3")}
	for kind, id := range map[string]string{
		"subnetpools":    c.make(admin, "subnetpool", `"name": "all", "prefixes": ["10.0.0.0/8"]`),
		"address_scopes": c.make(admin, "address_scope", `"ip_version": 4`),
		"networks":       n, "subnets": s, "ports": p, "routers": r, "floatingips": f,
		"security_groups": g, "security_group_rules": rule, "address_groups": c.make(admin, "address_group", "")} {
		path := "/" + strings.ReplaceAll(kind, "_", "-")
		w.paths[kind] = resourcePaths{path, path + "/" + id}
	}
	c.addDataPlane(w, public, n)
	return w
}

var pathVariable = regexp.MustCompile(`\{[^}]*\}`)

// TestRoutes compares the routes and their statuses with Neutron's.
func TestRoutes(t *testing.T) {
	t.Parallel()
	key := func(method, path string) string { return method + " " + pathVariable.ReplaceAllString(path, "{}") }
	want := map[string]string{}
	for _, row := range table(t, "routes.tsv") {
		if served(row["extension"]) {
			want[key(row["method"], row["path"])] = row["success"]
		}
	}
	for _, s := range Services(network.New(nil, network.Options{})) {
		for _, r := range s.Routes {
			k := key(r.Method, strings.TrimPrefix(s.Prefix, "/network")+r.Path)
			status := r.Status
			if status == 0 {
				status = http.StatusOK
			}
			switch k {
			case "GET ", "GET /v2.0", "GET /v2.0/quotas/tenant": // other spellings
				continue
			}
			require.Equal(t, want[k], fmt.Sprint(status), k)
			delete(want, k)
		}
	}
	require.Empty(t, want, "routes that are missing")
}
