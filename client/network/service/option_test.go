package service

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestEncodeOption(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version     int
		name, value string
		code        uint16
		want        string // hexadecimal
	}{
		{4, "dns-server", "9.9.9.9, 1.1.1.1", 6, "0909090901010101"},
		{4, "6", "9.9.9.9", 6, "09090909"},
		{4, "option:mtu", "1400", 26, "0578"},
		{0, "mtu", "1400", 26, "0578"},
		{4, "time-offset", "-3600", 2, "fffff1f0"},
		{4, "lease-time", "1h", 51, "00000e10"},
		{4, "67", "a", 67, "61"},
		{4, "domain-search", "a.b,c", 119, "0161016200" + "016300"},
		{4, "classless-static-route", "10.1.0.0/16,10.0.0.1,0.0.0.0/0,10.0.0.2", 121, "100a010a000001" + "000a000002"},
		{4, "vendor-encap", "01:04:ff", 43, "0104ff"},
		{4, "176", "300", 176, "012c"},
		{4, "176", "10.0.0.1", 176, "0a000001"},
		{4, "176", "L2Q=1", 176, "4c32513d31"},
		{4, "router", "", 3, ""},
		{6, "dns-server", "[fd00::1]", 23, "fd000000000000000000000000000001"},
		{6, "23", "fd00::1", 23, "fd000000000000000000000000000001"},
		{6, "ntp-server", "fd00::1", 56, "00010010fd000000000000000000000000000001"},
		{6, "1000", "7", 1000, "07"},
	} {
		code, value, err := encodeOption(networks.DHCPOption{Name: c.name, Value: c.value, IPVersion: c.version})
		require.NoError(t, err, c.name)
		require.Equal(t, c.code, code, c.name)
		require.Equal(t, c.want, hex.EncodeToString(value), c.name)
	}
	for _, o := range []networks.DHCPOption{{Name: "dns"}, {Name: ""}, {Name: "0"}, {Name: "255"}, {Name: "-1"},
		{Name: "dns-server", Value: "fd00::1"}, {Name: "dns-server", Value: "9.9.9.9", IPVersion: 6},
		{Name: "mtu", Value: "70000"}, {Name: "mtu", Value: "big"},
		{Name: "classless-static-route", Value: "10.0.0.0/8"},
		{Name: "server-ip-address", Value: "x"}, {Name: "router", Value: "10.0.0.1", IPVersion: 6}} {
		_, _, err := encodeOption(o)
		require.Error(t, err, "%+v", o)
	}
}
