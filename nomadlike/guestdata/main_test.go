package guestdata

import (
	"encoding/json"
	"flag"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var update = flag.Bool("update", false, "write the golden files anew")

// golden compares a text with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got, "run the test with -update if the change is right")
}

// pretty returns JSON text with one field in a line, in the order of the names.
func pretty(t *testing.T, text []byte, drop ...string) string {
	t.Helper()
	fields := object(t, text)
	for _, name := range drop {
		require.Contains(t, fields, name)
		delete(fields, name)
	}
	indented, err := json.MarshalIndent(fields, "", "  ")
	require.NoError(t, err)
	return string(indented) + "\n"
}

func object(t *testing.T, text []byte) (fields map[string]any) {
	t.Helper()
	require.NoError(t, json.Unmarshal(text, &fields), "%s", text)
	return fields
}

// body returns the body of a page that exists.
func body(t *testing.T, g *Guest, path string) string {
	t.Helper()
	p := g.Find(path)
	require.NotNil(t, p, path)
	return string(p.Body)
}

func subnet(id, cidr, gateway string, change func(*networks.Subnet)) networks.Subnet {
	s := networks.Subnet{ID: structs.SubnetID(id), CIDR: netip.MustParsePrefix(cidr)}
	if gateway != "" {
		s.Gateway = netip.MustParseAddr(gateway)
	}
	if change != nil {
		change(&s)
	}
	return s
}

func fixed(subnet, address string) networks.FixedIP {
	return networks.FixedIP{SubnetID: structs.SubnetID(subnet), Address: netip.MustParseAddr(address)}
}

// sample returns a guest that has everything.
func sample() *Guest {
	dhcp := subnet("dhcp", "10.0.0.0/24", "10.0.0.1", func(s *networks.Subnet) {
		s.NameServers = []netip.Addr{netip.MustParseAddr("9.9.9.9")}
	})
	slaac := subnet("slaac", "2001:db8::/64", "2001:db8::1", func(s *networks.Subnet) {
		s.AddressMode, s.RAMode = networks.ModeSLAAC, networks.ModeSLAAC
	})
	static := subnet("static", "192.168.4.0/22", "192.168.4.1", func(s *networks.Subnet) {
		s.NoDHCP = true
		s.NameServers = []netip.Addr{netip.MustParseAddr("9.9.9.9"), netip.MustParseAddr("192.168.4.2")}
		s.HostRoutes = []networks.Route{
			{Destination: netip.MustParsePrefix("172.16.0.0/12"), NextHop: netip.MustParseAddr("192.168.4.3")}}
	})
	return &Guest{ID: "5dbb08ee-6a35-4d4a-9b6e-a9c9bd6c6ff1", Num: 43, ProjectID: "b0be2f4ce8f84b2a9d2d8e4f6f8f9a11",
		Name: "Web <1>", Hostname: "web-1", Domain: DefaultDomain, LaunchIndex: 2, ReservationID: "r-4k2j1a9z",
		Zone: "az-1", FlavorName: "m1.small", ImageID: "70a599e0-31e7-49b7-b260-868f441e862b",
		Key:      &Key{"laptop", "ssh", "ssh-ed25519 AAAA me@laptop"},
		UserData: []byte("#cloud-config\npackages: [nginx]\n"),
		Files:    []File{{"/etc/motd", []byte("hello\n")}, {"/etc/empty", nil}},
		Metadata: map[string]string{"role": "web"}, DedicatedCPUs: []int{3, 1}, AdminPassword: "s3cret",
		Disks: Disks{Root: "/dev/vda", Ephemeral: []string{"/dev/vdb"}, Swap: "/dev/vdc", Volumes: []string{
			"/dev/vdd"}},
		Devices: []Device{
			{Type: DeviceNIC, MAC: "fa:16:3e:00:00:01", Bus: "pci", Address: "0000:00:02.0", Tags: []string{"public"}},
			{Type: DeviceNIC, MAC: "fa:16:3e:00:00:02", VLAN: 100, VFTrusted: true},
			{Type: DeviceDisk, Serial: "disk-serial", Bus: "scsi", Address: "0:0:0:1", Tags: []string{"db"}},
			{Type: DeviceShare, ShareID: "e8debdc0-447a-4376-a10a-4cd9122d7986", ShareTag: "data"}},
		Interfaces: []Interface{
			{PortID: "0e5b3a7c-1111-4c1d-8f7e-000000000001", NetworkID: "6b1c0d2e-2222-4c1d-8f7e-000000000001",
				Device: "tap0e5b3a7c-11", Type: "tap", MAC: "fa:16:3e:00:00:01", MTU: 1450,
				Subnets: []networks.Subnet{dhcp, slaac},
				FixedIPs: []networks.FixedIP{fixed("slaac", "2001:db8::f816:3eff:fe00:1"),
					fixed("dhcp", "10.0.0.5")},
				FloatingIPs: []netip.Addr{netip.MustParseAddr("203.0.113.7")}},
			{PortID: "0e5b3a7c-1111-4c1d-8f7e-000000000002", NetworkID: "6b1c0d2e-2222-4c1d-8f7e-000000000002",
				Type: "hostdev_physical", MAC: "fa:16:3e:00:00:02", MTU: 1500, Subnets: []networks.Subnet{static},
				FixedIPs: []networks.FixedIP{fixed("static", "192.168.5.9"), fixed("static", "192.168.5.10")}},
			{PortID: "no-address", MAC: "fa:16:3e:00:00:03"}},
		SecurityGroups: []string{"default", "web"},
		VendorData:     json.RawMessage(`{"cloud-init": "#cloud-config"}`),
		DynamicVendorData: map[string]json.RawMessage{
			"join": json.RawMessage(`{"token": 1}`), "broken": json.RawMessage(`{`)},
	}
}
