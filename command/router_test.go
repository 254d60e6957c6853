package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRouters(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	do(t, "network create -cidr 10.1.0.0/24 -cidr fd00:1::/64 web")
	do(t, "network create -cidr 10.2.0.0/24 db")
	do(t, "router create main")
	do(t, "router connect main web db")
	require.Regexp(t, `main +ACTIVE +192\.0\.2\.\d+ +db, web`, do(t, "router list"))
	do(t, "router disconnect main db outside")
	require.Regexp(t, `Gateway += -\nNetworks += web\n`, do(t, "router status main"))
	require.Contains(t, refused(t, "router disconnect main db"), "not connected")
	do(t, "router connect main outside")

	do(t, "instance run -flavor 1 -image disk -network web a")
	address := do(t, "floating-ip create -instance a -t {{.address}}")
	require.Contains(t, do(t, "instance list"), address+" (floating)")
	require.Contains(t, refused(t, "router delete main"), address)
	do(t, "floating-ip delete "+address)
	do(t, "router delete main")
	require.Equal(t, "[]", do(t, "router list -json"))

	require.Contains(t, do(t, "instance connect a db -t {{.addresses}}"), "db=10.2.0.")
	require.NotContains(t, do(t, "instance disconnect a db -t {{.addresses}}"), "db=")
}

func TestRouterWithARouteIsDeletedOrUnchanged(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 -cidr fd00:1::/64 -router main web")
	do(t, "network create -cidr 10.2.0.0/24 -router main db")
	id := do(t, "router status -t {{.id}} main")
	for _, route := range []string{`"10.9.0.0/24", "nexthop": "10.1.0.9"`, `"fd00:9::/64", "nexthop": "fd00:1::9"`} {
		sendBody(t, "PUT /network/v2.0/routers/"+id, `{"router": {"routes": [{"destination": `+route+`}]}}`)
		before := do(t, "port list")
		require.Contains(t, refused(t, "router disconnect main web"), "the route to")
		require.Equal(t, before, do(t, "port list"))
	}
	do(t, "router delete main")
	require.Equal(t, "[]", do(t, "router list -json"))
}
