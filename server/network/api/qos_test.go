package api

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func TestQoS(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	h := c.host("host1")
	const slow = `{"policy": {"name": "slow", "is_default": true}}`
	c.post(member, "/qos/policies", slow).refused(403, "PolicyNotAuthorized")
	c.post(manager, "/qos/policies", `{"policy": {"shared": true}}`).refused(403, "PolicyNotAuthorized")
	id := c.post(manager, "/qos/policies", slow).want(201).json("policy")["id"].(string)
	c.post(manager, "/qos/policies", slow).refused(409, "QoSPolicyDefaultAlreadyExists")
	policy := "/qos/policies/" + id
	rule := func(token, kind, attributes string) answer {
		return c.post(token, policy+"/"+kind+"_rules", `{"`+kind+`_rule": {`+attributes+`}}`)
	}
	rule(member, "bandwidth_limit", `"max_kbps": 1`).refused(403, "PolicyNotAuthorized")
	rule(other, "bandwidth_limit", `"max_kbps": 1`).refused(403, "PolicyNotAuthorized")
	rule("manager@p2", "bandwidth_limit", `"max_kbps": 1`).refused(404, "QosPolicyNotFound")
	rule(manager, "bandwidth_limit", `"max_kbps": -1`).refused(400, "HTTPBadRequest")
	rule(manager, "dscp_marking", `"dscp_mark": 9`).refused(400, "HTTPBadRequest")
	rule(manager, "minimum_bandwidth", `"min_kbps": 1`).want(404)
	out := rule(manager, "bandwidth_limit", `"max_kbps": 100`).want(201).json("bandwidth_limit_rule")["id"].(string)
	require.Equal(t, []any{map[string]any{"id": out, "type": "bandwidth_limit", "qos_policy_id": id, "max_kbps": 100.0,
		"max_burst_kbps": 0.0, "direction": "egress"}}, c.get(reader, policy).json("policy")["rules"])
	rule(manager, "bandwidth_limit", `"max_kbps": 200`).refused(409, "QoSRulesConflict")
	c.get(manager, policy+"/dscp_marking_rules/"+out).refused(404, "QosRuleNotFound")

	n, _ := c.network(member, "blue")
	port := c.make(admin, "port", `"project_id": "p1", "binding:host_id": "host1", "network_id": "`+n+`"`)
	require.Equal(t, id, c.get(member, "/ports/"+port).json("port")["qos_network_policy_id"], "the default")
	cache, seen := networks.NewViewCache(), &networks.HostView{}
	cursor := cache.Open(c.core.Stale(), networks.WatchRequest{HostSession: networks.HostSession{HostID: h.ID}},
		func(bool) {})
	limits := func() *networks.Limits {
		seen = follow(t, seen, cursor.Next(c.core.Stale()))
		return seen.Networks[0].Ports[0].Limits
	}
	require.Equal(t, 100, limits().Egress.Bits.PerSecond)
	c.put(manager, "/qos/alias-bandwidth-limit-rules/"+out,
		`{"alias_bandwidth_limit_rule": {"direction": "ingress"}}`).want(200)
	rule(manager, "packet_rate_limit", `"max_kpps": 2, "max_burst_kpps": 1`).want(201)
	rule(manager, "dscp_marking", `"dscp_mark": 0`).want(201)
	require.Equal(t, &networks.Limits{Ingress: networks.Rates{Bits: networks.Rate{PerSecond: 100}}, Marks: true,
		Egress: networks.Rates{Packets: networks.Rate{PerSecond: 2, Burst: 1}}}, limits())
	c.delete(manager, policy).refused(409, "QosPolicyInUse")
	c.put(member, "/networks/"+n, `{"network": {"qos_policy_id": null}}`).want(200)
	require.Nil(t, limits())
	c.put(member, "/ports/"+port, `{"port": {"qos_policy_id": "`+id+`"}}`).want(200)
	c.delete(manager, policy+"/bandwidth_limit_rules/"+out).want(204)
	require.Zero(t, limits().Ingress)
	c.delete(member, "/ports/"+port).want(204)

	public, _ := c.external()
	gateway := `{"router": {"external_gateway_info": {"network_id": "` + public + `", "qos_policy_id": "` + id + `"}}}`
	c.post(other, "/routers", gateway).refused(404, "QosPolicyNotFound")
	share := c.post(manager, "/rbac-policies", `{"rbac_policy": {"object_type": "qos_policy", "object_id": "`+id+
		`", "action": "access_as_shared", "target_tenant": "p2"}}`).want(201).json("rbac_policy")["id"].(string)
	require.Len(t, c.get(other, "/qos/policies?shared=true").list("policies"), 1)
	router := c.post(other, "/routers", gateway).want(201).json("router")["id"].(string)
	c.delete(manager, "/rbac-policies/"+share).refused(409, "RbacPolicyInUse")
	c.put(other, "/routers/"+router, `{"router": {"external_gateway_info": null}}`).want(200)
	c.delete(manager, policy).want(204)
	c.get(manager, "/rbac-policies/"+share).want(404)

	require.Len(t, c.get(reader, "/qos/rule-types?all_supported=true").list("rule_types"), 3)
	c.get(reader, "/qos/rule-types/minimum_bandwidth").want(404)
}

// follow returns a view after a message, as a host decodes it.
func follow(t *testing.T, view *networks.HostView, m *networks.ViewMessage) *networks.HostView {
	encoded, err := structs.Encode(m)
	require.NoError(t, err)
	var change networks.HostViewChange
	require.NoError(t, structs.Decode(encoded, &change))
	return view.Apply(&change)
}

func TestHostsWithOnlySwitchesRefuseRestrictions(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	h := c.core.AddHost("switches")
	require.NoError(t, fsmtest.Propose(c.core, networks.AgentRegister, &networks.AgentRegisterRequest{
		Agent: networks.Agent{HostID: h.ID, Host: h.Name,
			Missing: map[networks.NetworkType]string{networks.TypeLocal: "no bridges"}}}))
	n, _ := c.network(admin, "blue")
	port := c.make(admin, "port", `"binding:host_id": "switches", "network_id": "`+n+`"`)
	policy := c.post(admin, "/qos/policies", `{"policy": {}}`).want(201).json("policy")["id"].(string)
	for kind, id := range map[string]string{"port": port, "network": n} {
		c.put(admin, "/"+kind+"s/"+id, `{"`+kind+`": {"qos_policy_id": "`+policy+`"}}`).
			refused(409, "NotSupportedByHost")
	}
	_, err := network.PutProviderRule(t.Context(), c.core,
		networks.ProviderRule{Name: "tcp", Drop: networks.Drop{Protocol: "tcp"}})
	require.ErrorContains(t, err, "host switches cannot enforce provider rules")
}

func TestMemberCannotLiftAPrivatePolicy(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	policy := func(attributes string) string {
		made := c.post(admin, "/qos/policies", `{"policy": {"project_id": "p2"`+attributes+`}}`)
		return `"` + made.want(201).json("policy")["id"].(string) + `"`
	}
	private, shared := policy(""), policy(`, "shared": true`)
	n, _ := c.network(member, "blue")
	public, _ := c.external()
	port := c.make(member, "port", `"network_id": "`+n+`"`)
	address := c.make(member, "floatingip", `"floating_network_id": "`+public+`"`)
	router := c.make(member, "router", `"name": "r"`)
	for path, body := range map[string]string{
		"/networks/" + n:          `{"network": {"qos_policy_id": %s}}`,
		"/ports/" + port:          `{"port": {"qos_policy_id": %s}}`,
		"/floatingips/" + address: `{"floatingip": {"qos_policy_id": %s}}`,
		"/routers/" + router: `{"router": {"external_gateway_info": {"network_id": "` + public +
			`", "qos_policy_id": %s}}}`,
	} {
		c.put(admin, path, fmt.Sprintf(body, private)).want(200)
		c.put(member, path, fmt.Sprintf(body, "null")).refused(403, "PolicyRemoveAuthorizationError")
		c.put(member, path, fmt.Sprintf(body, shared)).refused(403, "PolicyRemoveAuthorizationError")
		c.put(member, path, fmt.Sprintf(body, private)).want(200)
		c.put(admin, path, fmt.Sprintf(body, shared)).want(200)
		c.put(member, path, fmt.Sprintf(body, "null")).want(200)
	}

	setGateway := func(token, info string) any {
		changed := c.put(token, "/routers/"+router, `{"router": {"external_gateway_info": {`+info+`}}}`).want(200)
		return changed.json("router")["external_gateway_info"]
	}
	outside := `"network_id": "` + public + `"`
	setGateway(admin, outside+`, "qos_policy_id": `+private)
	require.Nil(t, setGateway(member, ""))
	require.Contains(t, setGateway(member, outside), "qos_policy_id")
	setGateway(admin, "")
	require.NotContains(t, setGateway(member, outside), "qos_policy_id")
}
