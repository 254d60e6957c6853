package api

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func (c *cloud) zone(name string, projects ...structs.ProjectID) {
	c.t.Helper()
	require.NoError(c.t, fsmtest.Propose(c.core, networks.DNSZoneSet, &networks.DNSZoneRequest{
		Zone: networks.DNSZone{Name: name, Projects: projects}, Delete: projects == nil}))
}

// published demands the published records, each as "NAME PROJECT [ADDRESSES]".
func (c *cloud) published(want ...string) {
	c.t.Helper()
	var have []string
	for v := range networks.PublishedBelow(c.core.Stale(), "org.") {
		have = append(have, fmt.Sprint(v.Name, " ", v.ProjectID, " ", v.Addresses))
	}
	slices.Sort(have)
	require.Equal(c.t, want, have)
}

func TestNamesOfPorts(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.network(member, "blue")
	p := "/ports/" + c.make(member, "port", `"network_id": "`+n+`", "fixed_ips": [{"ip_address": "10.0.0.7"}]`)
	fqdn := func(change string) any {
		port := c.put(member, p, `{"port": {`+change+`}}`).want(200).json("port")
		return port["dns_assignment"].([]any)[0].(map[string]any)["fqdn"]
	}
	require.Equal(t, "host-10-0-0-7.openstacklocal.", fqdn(`"name": "a"`))
	require.Equal(t, "web.openstacklocal.", fqdn(`"dns_name": "Web"`))
	c.put(member, "/networks/"+n, `{"network": {"dns_domain": "example.org."}}`).want(200)
	require.Equal(t, "db.example.org.", fqdn(`"dns_name": "db.example.org."`))
	require.Equal(t, "db.u.p1.org.", fqdn(`"dns_name": "db", "dns_domain": "<user_id>.<project_id>.org."`))
	for _, bad := range []string{`"dns_name": "-a"`, `"dns_name": "a..b"`, `"dns_name": "*"`, `"dns_name": 1`,
		`"dns_domain": "example.org"`, `"dns_domain": "."`, `"dns_domain": "<host>.org."`} {
		c.put(member, p, `{"port": {`+bad+`}}`).refused(400, "HTTPBadRequest")
	}
	c.put(member, p, `{"port": {"dns_name": "db.other.org."}}`).refused(400, "InvalidInput")
	c.put(member, p, `{"port": {"dns_domain": "<project_name>.org."}}`).refused(400, "InvalidInput") // has none

	c.put(member, "/networks/"+n, `{"network": {"dns_domain": "<project_id>.example.org."}}`).want(200)
	p = "/ports/" + c.make(member, "port", `"network_id": "`+n+`"`)
	require.Equal(t, "a.p1.example.org.", fqdn(`"dns_name": "a"`))
}

func TestPublishedNames(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	public, _ := c.external()
	n, s := c.network(member, "blue")
	r := c.make(member, "router", `"external_gateway_info": {"network_id": "`+public+`"}`)
	c.put(member, "/routers/"+r+"/add_router_interface", `{"subnet_id": "`+s+`"}`).want(200)
	p := c.make(member, "port", `"network_id": "`+n+`", "dns_name": "web", "fixed_ips": [{"ip_address": "10.0.0.7"}]`)
	floating := `"floating_network_id": "` + public + `", `
	f := c.post(member, "/floatingips", `{"floatingip": {`+floating+`"port_id": "`+p+`"}}`).want(201).json("floatingip")
	first := fmt.Sprintf("web.example.org. p1 [%s]", f["floating_ip_address"])
	named := `{"floatingip": {` + floating + `"dns_name": "web", "dns_domain": "example.org."}}`
	second := fmt.Sprintf("web.example.org. p2 [%s]",
		c.post(other, "/floatingips", named).want(201).json("floatingip")["floating_ip_address"])
	c.put(member, "/networks/"+n, `{"network": {"dns_domain": "example.org."}}`).want(200)
	c.published()

	c.zone("example.org.", "p1")
	c.published(first)
	c.post(other, "/floatingips", named).refused(403, "DNSZoneNotAllowed")
	c.zone("example.org.", networks.AllProjects)
	c.published(first) // although the other project has asked earlier
	c.post(other, "/floatingips", named).refused(409, "DuplicateRecordSet")
	c.post(member, "/floatingips", `{"floatingip": {`+floating+`"dns_name": "a"}}`).refused(400, "BadRequest")
	c.post(member, "/floatingips", `{"floatingip": {`+floating+`"dns_name": "example", "dns_domain": "org."}}`).
		refused(403, "DNSZoneNotAllowed")

	c.put(member, "/subnets/"+s, `{"subnet": {"dns_publish_fixed_ip": true}}`).want(200)
	c.published("web.example.org. p1 [10.0.0.7]", first)
	c.put(member, fmt.Sprint("/floatingips/", f["id"]), `{"floatingip": {"port_id": null}}`).want(200)
	c.published("web.example.org. p1 [10.0.0.7]")
	c.put(member, "/ports/"+p, `{"port": {"dns_name": "www"}}`).want(200)
	c.published(second, "www.example.org. p1 [10.0.0.7]")
	c.put(member, "/ports/"+p, `{"port": {"dns_name": "web"}}`).refused(409, "DuplicateRecordSet")
	c.delete(member, "/ports/"+p).want(204)
	c.published(second)
	c.zone("example.org.")
	c.published()
}
