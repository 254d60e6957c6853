package guestdata

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const networkDataPath = "/openstack/latest/network_data.json"

func TestNetworkData(t *testing.T) {
	t.Parallel()
	text := sample().Find(networkDataPath).Body
	golden(t, "network_data.json", pretty(t, text))
	require.NoError(t, schema(t).Validate(decode(t, text)))
	require.Equal(t, "{}", body(t, &Guest{}, networkDataPath))
}

// schema returns Nova's published schema of network_data.json.
func schema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	text, err := os.ReadFile("testdata/network_data.schema.json")
	require.NoError(t, err)
	c := jsonschema.NewCompiler()
	require.NoError(t, c.AddResource("network_data.json", withoutIDs(decode(t, text))))
	s, err := c.Compile("network_data.json")
	require.NoError(t, err)
	return s
}

func decode(t *testing.T, text []byte) any {
	t.Helper()
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	require.NoError(t, err)
	return v
}

// withoutIDs removes the ids from a schema. They are no valid URLs, and no reference uses them.
func withoutIDs(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if _, isID := v["$id"].(string); isID {
			delete(v, "$id")
		}
		for _, child := range v {
			withoutIDs(child)
		}
	case []any:
		for _, child := range v {
			withoutIDs(child)
		}
	}
	return v
}

func TestNetworkTypes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cidr   string
		change func(*networks.Subnet)
		want   string
		fields int
		mtu    bool
		known  bool // by the schema
	}{
		{"10.0.0.0/24", nil, "ipv4_dhcp", 4, false, true},
		{"10.0.0.0/24", func(s *networks.Subnet) { s.NoDHCP = true }, "ipv4", 8, true, true},
		{"2001:db8::/64", nil, "ipv6_dhcp", 4, false, true},
		{"2001:db8::/64", func(s *networks.Subnet) { s.NoDHCP = true }, "ipv6", 8, true, true},
		{"2001:db8::/64", func(s *networks.Subnet) { s.AddressMode = "slaac" }, "ipv6_slaac", 8, false, true},
		{"2001:db8::/64", func(s *networks.Subnet) { s.AddressMode = "dhcpv6-stateful" }, "ipv6_dhcpv6-stateful", 8,
			false, false},
		{"2001:db8::/64", func(s *networks.Subnet) { s.AddressMode = "dhcpv6-stateless" }, "ipv6_dhcpv6-stateless", 8,
			false, false},
	} {
		s := subnet("s", c.cidr, "", c.change)
		s.Gateway = s.CIDR.Addr().Next()
		g := &Guest{Interfaces: []Interface{{PortID: "p", NetworkID: "n", MAC: "fa:16:3e:00:00:01", MTU: 1400,
			Subnets: []networks.Subnet{s}, FixedIPs: []networks.FixedIP{{SubnetID: "s", Address: s.Gateway.Next()}}}}}
		text := g.Find(networkDataPath).Body
		data := object(t, text)
		n := data["networks"].([]any)[0].(map[string]any)
		require.Equal(t, c.want, n["type"])
		require.Len(t, n, c.fields, c.want)
		l := data["links"].([]any)[0].(map[string]any)
		require.Equal(t, c.mtu, l["mtu"] != nil, c.want)
		require.Equal(t, "interface0", l["id"])
		require.Equal(t, "phy", l["type"])
		err := schema(t).Validate(decode(t, text))
		require.Equal(t, c.known, err == nil, "%s: %v", c.want, err)
	}
}

func TestNetworkDataIsJSONForOddInterfaces(t *testing.T) {
	t.Parallel()
	g := &Guest{Interfaces: []Interface{{}, {FixedIPs: []networks.FixedIP{fixed("unknown", "10.0.0.1")}}}}
	require.JSONEq(t, `{"links": [], "networks": [], "services": []}`, body(t, g, networkDataPath))
	require.True(t, json.Valid(g.Find("/openstack/latest/meta_data.json").Body))
}
