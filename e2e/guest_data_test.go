//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// dataScript is user data. It creates the command "page", which reads from the vfat drive if there
// is one and from the metadata service otherwise. With it, it installs the injected file and the
// static address.
const dataScript = `#!/bin/sh
if drive=$(findfs LABEL=config-2); then
	mount -r -t vfat "$drive" /mnt/config
	echo 'cat /mnt/config/openstack/$1'
else
	echo 'wget -q -O - http://169.254.169.254/openstack/$1'
fi >/bin/page
chmod +x /bin/page
field() { page "latest/$1" | sed -n 's/.*"'$2'": *"\([^"]*\)".*/\1/p'; }
page "$(field meta_data.json content_path)" >"$(field meta_data.json path)"
ip addr add "$(field network_data.json ip_address)/24" dev eth1
`

// TestGuestData boots one guest that reads the metadata service and later runs a guest agent, and
// one with a vfat config drive. TestNetworkGuests has one with ISO 9660.
func TestGuestData(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 1, useVendorDataAndVFAT)
	s := f.stock(f.servers[0])
	s.quick = true
	key := f.prepareGuests(s)
	s.run("image", "set", "--property", "hw_qemu_guest_agent=yes", "guest")
	boot := func(name, source, address string, args ...string) *shell {
		s.run(append([]string{"--os-compute-api-version", "2.56", "server", "create", name, "--image", "guest",
			"--flavor", "small", "--key-name", "k", "--password", name + "-s3cret",
			"--user-data", tempFile(t, dataScript), "--file", "/a $(b)/empty=" + tempFile(t, ""),
			"--file", "/etc/given=" + tempFile(t, "for "+name),
			"--nic", "net-id=red,tag=front", "--nic", "net-id=static,tag=back,v4-fixed-ip=" + address}, args...)...)
		waitBooted(s, name, "source="+source)
		port := s.run("port", "list", "--server", name, "--network", "red", "-f", "value", "-c", "ID")
		floating := s.run("floating", "ip", "create", "outside", "--port", strings.TrimSpace(port), "-f", "value",
			"-c", "floating_ip_address")
		guest := &shell{t: t, address: strings.TrimSpace(floating), key: key}
		require.Equal(t, name+".novalocal", guest.run("hostname"))
		require.Equal(t, "for "+name, guest.run("cat /etc/given"))
		require.Contains(t, guest.run("ip -4 addr show eth1"), address+"/24")
		require.JSONEq(t, `{"site": "north"}`, guest.run("page latest/vendor_data.json"))
		require.Contains(t, guest.run("page latest/vendor_data2.json"), `"hostname":"`+name+`"`)
		guest.requireInterfaces("front", "back")
		return guest
	}
	served := boot("served", "openstack", "10.2.0.11")
	require.NotContains(t, served.run("page latest/meta_data.json"), "s3cret")
	require.Contains(t, served.run("timeout 20 wget -qO- 'http://[fe80::a9fe:a9fe%eth0]/openstack'"), "latest")
	checkSecondLease(s, served, "served")
	drive := boot("drive", "config-drive", "10.2.0.12", "--config-drive", "true")
	drive.run(hasPassword("drive-s3cret"))
	drive.run("ping -c 1 -W 2 10.2.0.11")
	require.Contains(t, drive.run("page content/0000"), "iface eth1 inet static\n    address 10.2.0.12\n")

	// Both guests were built without the agent that their image announces.
	_, refusal := s.try("server", "set", "--password", "refused-s3cret", "drive")
	require.ErrorContains(t, refusal, "guest agent")
	s.waitStatus("drive", "ACTIVE", time.Minute)
	served.run(hasPassword("kilonova"))

	// The next login needs the key that the agent adds.
	served.run("pidof qemu-ga || { rm .ssh/authorized_keys /etc/given && /etc/init.d/guest-agent; }")
	eventually(t, 3*time.Minute, "key, password and files injected", func() error {
		_, err := served.try("grep 'for served' /etc/given && " + hasPassword("served-s3cret"))
		return err
	})
	require.Equal(t, "755 600", served.run("echo $(stat -c %a '/a $(b)' '/a $(b)/empty')"))
	s.run("server", "set", "--password", "changed-s3cret", "served")
	served.run(hasPassword("changed-s3cret"))

	s.run("server", "delete", "--wait", "served", "drive")
	for _, a := range append(f.clients, f.servers...) {
		a.stop()
		require.NotContains(t, a.out.String(), "-s3cret", a.name)
		requireNoFileWith(t, a.dir, "-s3cret")
	}
	requireNoFileWith(t, filepath.Join(f.clients[0].state, "config-drives"), "-s3cret")
	requireNoFileWith(t, filepath.Join(f.clients[0].state, "plugins"), "-s3cret")
}

// checkSecondLease plugs a third interface into a guest and configures it by DHCP. The default
// route must stay on the first one.
func checkSecondLease(s *stock, guest *shell, name string) {
	s.t.Helper()
	s.run("network", "create", "green")
	s.run("subnet", "create", "--network", "green", "--subnet-range", "10.3.0.0/24", "green")
	s.run("server", "add", "network", name, "green")
	guest.run("udhcpc -n -q -i eth2")
	require.Contains(s.t, guest.run("ip route"), "default via 10.3.0.1 dev eth2")
	require.Contains(s.t, guest.run("ip route get 192.0.2.1"), "dev eth0")
}

func tempFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// useVendorDataAndVFAT configures the first client. Its vendor data service repeats the request.
func useVendorDataAndVFAT(f *site) {
	f.t.Helper()
	a := f.clients[0]
	l, err := net.Listen("tcp", f.wire.outside()+":0")
	require.NoError(f.t, err)
	vendor := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, _ := io.ReadAll(r.Body)
		_, _ = w.Write(request)
	})}
	go func() { _ = vendor.Serve(l) }()
	f.t.Cleanup(func() { _ = vendor.Close() })
	path := filepath.Join(a.dir, "guest-data.hcl")
	require.NoError(f.t, os.WriteFile(path, fmt.Appendf(nil, `
client {
  config_drive_format     = "vfat"
  config_drive_interfaces = true
}
plugin "libvirt" {
  config { inject_by_agent = true }
}
vendor_data {
  file          = %q
  targets       = ["echo@http://%s/"]
  timeout       = "15s"
  failure_fatal = true
}
`, tempFile(f.t, `{"site": "north"}`), l.Addr()), 0o600))
	a.args, a.env = append(a.args, "-config", path), append(a.env, "NO_PROXY=*")
}

// requireInterfaces compares the order and the tags of interfaces in the metadata with the guest's
// devices.
func (c *shell) requireInterfaces(tags ...string) {
	c.t.Helper()
	var data struct {
		Devices []struct {
			MAC  string
			Tags []string
		}
		Links []struct {
			MAC string `json:"ethernet_mac_address"`
		}
	}
	for _, page := range []string{"meta_data.json", "network_data.json"} {
		require.NoError(c.t, json.Unmarshal([]byte(c.run("page latest/"+page)), &data))
	}
	require.Len(c.t, data.Devices, len(tags))
	require.Len(c.t, data.Links, len(tags))
	for i, mac := range strings.Fields(c.run("cat /sys/class/net/eth*/address")) {
		require.Equal(c.t, mac, data.Links[i].MAC)
		require.Equal(c.t, mac, data.Devices[i].MAC)
		require.Equal(c.t, tags[i:i+1], data.Devices[i].Tags)
	}
}

// hasPassword returns a command that succeeds if root has the password.
func hasPassword(password string) string {
	return `grep -F "root:$(mkpasswd -m sha256 -S "$(cut -d '$' -f 3 /etc/shadow)" ` + password + `):" /etc/shadow`
}

func requireNoFileWith(t *testing.T, dir, text string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		require.False(t, strings.Contains(string(content), text), "%s contains %s", path, text)
		return err
	}))
}
