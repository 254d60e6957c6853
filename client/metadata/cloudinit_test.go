package metadata

import (
	"encoding/json"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/kilonova-cloud/kilonova/internal/testtool"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
)

// cloudInit prints what cloud-init reads from a config drive's directory, or from a URL, with the
// network configuration that it makes of it.
const cloudInit = `
import json, sys
from cloudinit.net import eni
from cloudinit.sources.DataSourceConfigDrive import read_config_drive
from cloudinit.sources.DataSourceOpenStack import read_metadata_service
from cloudinit.sources.helpers import ec2, openstack

place = sys.argv[1]
if place.startswith("http:"):
    read_ec2 = ec2.get_instance_metadata  # would ask 169.254.169.254
    ec2.get_instance_metadata = lambda **kw: read_ec2(metadata_address=place, **kw)
    found = read_metadata_service(place, timeout=10, retries=0)
else:
    found = read_config_drive(place)
macs = {l["ethernet_mac_address"]: "eth%d" % i for i, l in enumerate(found["networkdata"]["links"])}
found["network"] = openstack.convert_net_json(found["networkdata"], known_macs=macs)
if "network_config" in found:
    found["interfaces"] = eni.convert_eni_data(found["network_config"])
json.dump(found, sys.stdout, default=lambda b: b.decode("latin1"))
`

// readWithCloudInit returns the output of the script cloudInit.
func readWithCloudInit(t *testing.T, place string) []byte {
	t.Helper()
	const python = "/usr/bin/python3" // Debian's package is for this one
	if err := exec.Command(python, "-c", "import cloudinit").Run(); err != nil {
		testtool.Missing(t, "cloud-init is not installed")
	}
	cmd := exec.Command(python, "-c", cloudInit, place)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err, place)
	return out
}

// mountDrive returns a directory with the files of a guest's config drive.
func mountDrive(t *testing.T, g *guestdata.Guest) string {
	t.Helper()
	mounted := t.TempDir()
	for _, f := range g.Drive() {
		path := filepath.Join(mounted, filepath.FromSlash(f.Path))
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, f.Body, 0o600))
	}
	return mounted
}

func TestCloudInit(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	h := newHost()
	h.guest = cloudGuest()

	server := h.service(nil).Server("net")
	server.Handler = fromGuest(server.Handler)

	for name, place := range map[string]string{"service": serve(t, server), "drive": mountDrive(t, &h.guest)} {
		checkCloudInit(t, name, readWithCloudInit(t, place))
	}
}

func TestCloudInitReadsNetworkConfig(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	g := cloudGuest()
	g.Interfaces[0].FixedIPs = g.Interfaces[0].FixedIPs[:1] // its parser takes one family for each interface
	g.NetworkConfig = g.InterfacesFile()

	type subnet struct {
		Type, Address, Netmask, Gateway string
		NameServers                     []string `json:"dns_nameservers"`
	}
	type device struct {
		Name    string
		Subnets []subnet
	}
	var found struct {
		Files    map[string]string
		Metadata struct {
			NetworkConfig json.RawMessage `json:"network_config"`
		}
		Interfaces struct{ Config []device }
	}
	require.NoError(t, json.Unmarshal(readWithCloudInit(t, mountDrive(t, &g)), &found))
	require.Equal(t, map[string]string{"/etc/motd": "hello\n"}, found.Files)
	require.JSONEq(t, `{"name": "network_config", "content_path": "/content/0000"}`,
		string(found.Metadata.NetworkConfig))
	require.Equal(t, []device{{"eth0", []subnet{{Type: "dhcp"}}},
		{"eth1", []subnet{{"static", "192.168.4.9", "255.255.252.0", "192.168.4.1", []string{"192.168.4.2"}}}},
		{"lo", []subnet{{Type: "loopback"}}}}, found.Interfaces.Config)
}

func cloudGuest() guestdata.Guest {
	dhcp := networks.Subnet{ID: "dhcp", CIDR: netip.MustParsePrefix("10.0.0.0/24")}
	static := networks.Subnet{ID: "static", CIDR: netip.MustParsePrefix("192.168.4.0/22"), NoDHCP: true,
		Gateway: netip.MustParseAddr("192.168.4.1"), NameServers: []netip.Addr{netip.MustParseAddr("192.168.4.2")}}
	slaac := networks.Subnet{ID: "slaac", CIDR: netip.MustParsePrefix("2001:db8::/64"), AddressMode: networks.ModeSLAAC}
	fixed := func(s networks.Subnet, address string) networks.FixedIP {
		return networks.FixedIP{SubnetID: s.ID, Address: netip.MustParseAddr(address)}
	}
	return guestdata.Guest{ID: "5dbb08ee-6a35-4d4a-9b6e-a9c9bd6c6ff1", Name: "web", Hostname: "web-1",
		Domain: guestdata.DefaultDomain, Key: &guestdata.Key{Name: "laptop", Type: "ssh", Data: "ssh-ed25519 AAAA me"},
		UserData: []byte("#cloud-config\n"), Files: []guestdata.File{{Path: "/etc/motd", Body: []byte("hello\n")}},
		Metadata: map[string]string{"role": "web"}, VendorData: json.RawMessage(`{"cloud-init": "#cloud-config"}`),
		Disks: guestdata.Disks{Root: "/dev/vda"},
		Interfaces: []guestdata.Interface{
			{PortID: "a", NetworkID: "n", Device: "tapa", Type: "tap", MAC: "fa:16:3e:00:00:01", MTU: 1450,
				Subnets:  []networks.Subnet{dhcp, slaac},
				FixedIPs: []networks.FixedIP{fixed(dhcp, "10.0.0.5"), fixed(slaac, "2001:db8::5")}},
			{PortID: "b", NetworkID: "n", Device: "tapb", Type: "tap", MAC: "fa:16:3e:00:00:02", MTU: 1400,
				Subnets: []networks.Subnet{static}, FixedIPs: []networks.FixedIP{fixed(static, "192.168.4.9")}}}}
}

func checkCloudInit(t *testing.T, name string, out []byte) {
	t.Helper()
	var found struct {
		Version  int
		UserData string
		Files    map[string]string
		Vendor   map[string]string `json:"vendordata"`
		EC2      map[string]any    `json:"ec2-metadata"`
		Metadata struct {
			InstanceID string            `json:"instance-id"`
			Hostname   string            `json:"local-hostname"`
			PublicKeys map[string]string `json:"public_keys"`
			Meta       map[string]string
			Seed       string `json:"random_seed"`
		}
		Network struct {
			Config []struct {
				Type    string
				Name    string
				MTU     int
				Subnets []struct {
					Type, Address string
					Routes        []map[string]any
				}
			}
		}
	}
	require.NoError(t, json.Unmarshal(out, &found), "%s: %s", name, out)
	require.Equal(t, 2, found.Version, name)
	require.Equal(t, "#cloud-config\n", found.UserData, name)
	require.Equal(t, map[string]string{"/etc/motd": "hello\n"}, found.Files, name)
	require.Equal(t, map[string]string{"cloud-init": "#cloud-config"}, found.Vendor, name)
	require.Equal(t, "i-00000000", found.EC2["instance-id"], name)
	require.Equal(t, "5dbb08ee-6a35-4d4a-9b6e-a9c9bd6c6ff1", found.Metadata.InstanceID, name)
	require.Equal(t, "web-1.novalocal", found.Metadata.Hostname, name)
	require.Equal(t, map[string]string{"laptop": "ssh-ed25519 AAAA me"}, found.Metadata.PublicKeys, name)
	require.Equal(t, map[string]string{"role": "web"}, found.Metadata.Meta, name)
	require.NotEmpty(t, found.Metadata.Seed, name)

	config := found.Network.Config
	require.Len(t, config, 3, "%s: two interfaces and a name server", name)
	require.Equal(t, "eth0", config[0].Name, name)
	require.Len(t, config[0].Subnets, 2, name)
	require.Equal(t, "dhcp4", config[0].Subnets[0].Type, name)
	require.Equal(t, "ipv6_slaac", config[0].Subnets[1].Type, name)
	require.Equal(t, 1400, config[1].MTU, name)
	require.Equal(t, "static", config[1].Subnets[0].Type, name)
	require.Equal(t, "192.168.4.9", config[1].Subnets[0].Address, name)
	require.Len(t, config[1].Subnets[0].Routes, 1, name)
	require.Equal(t, "nameserver", config[2].Type, name)
}
