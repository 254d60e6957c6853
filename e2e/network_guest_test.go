//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// staticScript is user data. It configures a guest without DHCP from the network description of its
// config drive, and prints what else is on the drive.
const staticScript = `#!/bin/sh
mount -r -t iso9660 "$(findfs LABEL=config-2)" /mnt/config
cd /mnt/config/openstack
echo "file: $(cat content/0000)"
address=$(sed -n 's/.*"ip_address": *"\([^"]*\)".*/\1/p' latest/network_data.json)
echo "address: $address"
ip addr add "$address/24" dev eth0
`

// TestNetworkGuests connects real guests on two hosts: addresses by DHCP, keys and names by the
// metadata service, networks with equal addresses, floating IPs, hot-plugged interfaces, and a
// config drive for a network without DHCP. Agents are killed while they create, change and delete
// guests. Nothing may be left on the hosts afterwards.
func TestNetworkGuests(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 2)
	s := f.stock(f.servers[0])
	s.quick = true
	key := f.prepareGuests(s)
	create := func(name, host string, args ...string) {
		s.run(append([]string{"server", "create", "--image", "guest", "--flavor", "small", "--key-name", "k",
			"--availability-zone", "nova:" + host, name}, args...)...)
	}
	create("red-1", "host-1", "--nic", "net-id=red,v4-fixed-ip=10.1.0.11")
	create("red-2", "host-2", "--nic", "net-id=red,v4-fixed-ip=10.1.0.12")
	f.clients[1].restart()
	for _, name := range []string{"red-1", "red-2"} {
		waitBooted(s, name, "source=openstack")
	}
	one := f.floatingIP(s, "red-1", key)
	require.Equal(t, "red-1.novalocal", one.run("hostname"))
	require.Contains(t, one.run("ip -4 addr show eth0"), "10.1.0.11/24")
	one.run("ping -c 1 -W 2 10.1.0.12")
	one.run("ping -c 1 -W 2 red-2") // the name service of the network
	one.run("ping -c 1 -W 2 " + f.wire.outside())

	t.Run("outages lose no packet", func(t *testing.T) { f.checkOutages(t, one, "10.1.0.12") })
	t.Run("gateway failover", func(t *testing.T) { f.checkGatewayFailover(t, s, "red") })
	t.Run("networks with equal addresses are separate", func(t *testing.T) {
		create("blue-1", "host-1", "--nic", "net-id=blue,v4-fixed-ip=10.1.0.13")
		waitBooted(s, "blue-1", "source=openstack")
		blue := f.floatingIP(s, "blue-1", key)
		blue.run("ping -c 1 -W 2 " + f.wire.outside())
		for _, address := range []string{"10.1.0.11", "10.1.0.12"} {
			blue.refuse("ping -c 3 -W 1 " + address)
		}
		one.refuse("ping -c 3 -W 1 10.1.0.13")
		s.run("server", "delete", "--wait", "blue-1")
	})
	t.Run("config drive and hot-plugged interface", func(t *testing.T) {
		dir := t.TempDir()
		script, file := filepath.Join(dir, "script"), filepath.Join(dir, "file")
		require.NoError(t, os.WriteFile(script, []byte(staticScript), 0o600))
		require.NoError(t, os.WriteFile(file, []byte("from the user"), 0o600))
		create("static-1", "host-2", "--nic", "net-id=static,v4-fixed-ip=10.2.0.12", "--config-drive", "true",
			"--user-data", script, "--file", "/etc/given="+file)
		console := waitBooted(s, "static-1", "source=config-drive")
		require.Contains(t, console, "KILONOVA-USERDATA: file: from the user")
		require.Contains(t, console, "KILONOVA-USERDATA: address: 10.2.0.12")
		require.Contains(t, console, "KILONOVA-GUEST: administrator's password set")
		require.Contains(t, console, "KILONOVA-GUEST: keys 1")

		one.refuse("ip link show eth1")
		attached := make(chan error, 1)
		go func() {
			_, err := s.try("server", "add", "network", "red-1", "static")
			attached <- err
		}()
		f.waitBegun(s, "red-1", instances.OpAttachInterface)
		f.clients[0].restart()
		require.NoError(t, <-attached)
		one.run("ip link show eth1")
		one.run("ip addr add " + addressIn(s, "red-1", "static") + "/24 dev eth1; ip link set eth1 up")
		one.run("ping -c 1 -W 2 10.2.0.12")
		s.run("server", "remove", "network", "red-1", "static")
		f.clients[0].restart()
		eventually(t, time.Minute, "the interface is gone", func() error {
			if out, err := one.try("ip link show eth1"); err == nil {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
		one.run("ping -c 1 -W 2 10.1.0.12")
	})

	for _, a := range f.clients {
		require.Error(t, f.leftovers(a), "the check for leftovers finds nothing on a host with guests")
	}
	s.run("server", "delete", "red-1", "red-2", "static-1")
	f.clients[0].restart()
	f.removeFloatingIPs(s)
	for _, router := range []string{"red", "blue"} {
		s.run("router", "remove", "subnet", router, router)
		s.run("router", "delete", router)
	}
	f.requireClean(time.Minute)
	require.Empty(t, strings.TrimSpace(s.run("server", "list", "-f", "value")))
	s.run("network", "delete", "red", "blue", "static", "outside")
	require.Empty(t, strings.TrimSpace(s.run("port", "list", "-f", "value")))
}

// prepareGuests creates the networks, an image, a flavor and a key, and returns the path of the
// private key. Networks red and blue have equal addresses and a router each, network static has no
// DHCP. The test's own machine is the gateway of network outside.
func (f *site) prepareGuests(s *stock) (key string) {
	t := f.t
	t.Helper()
	key = filepath.Join(t.TempDir(), "key")
	out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput()
	require.NoError(t, err, "%s", out)
	s.run("keypair", "create", "--public-key", key+".pub", "k")
	s.run("image", "create", "--disk-format", "qcow2", "--container-format", "bare", "--file", guestImage(t), "guest")
	for _, line := range []string{
		"flavor create --ram 128 --disk 1 --vcpus 1 small",
		"network create --external --provider-network-type flat --provider-physical-network " + providerNetwork +
			" outside",
		fmt.Sprintf("subnet create --network outside --no-dhcp --subnet-range %s.0/24 --gateway %s "+
			"--allocation-pool start=%s.100,end=%s.199 outside", f.net, f.wire.outside(), f.net, f.net),
		"network create red", "subnet create --network red --subnet-range 10.1.0.0/24 red",
		"network create blue", "subnet create --network blue --subnet-range 10.1.0.0/24 blue",
		"network create static", "subnet create --network static --no-dhcp --subnet-range 10.2.0.0/24 static",
		"router create red", "router set --external-gateway outside red", "router add subnet red red",
		"router create blue", "router set --external-gateway outside blue", "router add subnet blue blue",
		"security group rule create --protocol icmp default",
		"security group rule create --protocol tcp --dst-port 22 default",
	} {
		s.run(strings.Fields(line)...)
	}
	return key
}

// waitBooted waits until a guest is ready, and checks where it got its data from.
func waitBooted(s *stock, name, source string) (console string) {
	s.t.Helper()
	s.waitStatus(name, "ACTIVE", 2*time.Minute)
	console = waitConsole(s, name, 5*time.Minute, name+" has booted", func(c string) bool {
		return strings.Contains(c, "KILONOVA-GUEST-READY")
	})
	require.Contains(s.t, console, "KILONOVA-GUEST-READY hostname="+name)
	require.Contains(s.t, console, source)
	return console
}

// waitBegun waits until an instance has an operation of the kind, which may have ended.
func (f *site) waitBegun(s *stock, instance string, kind instances.OperationKind) {
	f.t.Helper()
	var v serverView
	s.json(&v, "server", "show", instance)
	eventually(f.t, time.Minute, string(kind)+" begun", func() error {
		var l struct{ Operations []operationView }
		err := f.native("/v1/operations?instance="+v.ID, &l)
		if err == nil && !slices.ContainsFunc(l.Operations, func(o operationView) bool {
			return o.Kind == string(kind)
		}) {
			err = fmt.Errorf("operations: %+v", l.Operations)
		}
		return err
	})
}

// addressIn returns the address of an instance in a network.
func addressIn(s *stock, instance, network string) string {
	s.t.Helper()
	var ports []struct {
		IPs []struct {
			Address string `json:"ip_address"`
		} `json:"Fixed IP Addresses"`
	}
	s.json(&ports, "port", "list", "--server", instance, "--network", network)
	require.Len(s.t, ports, 1)
	require.Len(s.t, ports[0].IPs, 1)
	return ports[0].IPs[0].Address
}

func (f *site) removeFloatingIPs(s *stock) {
	f.t.Helper()
	if ids := strings.Fields(s.run("floating", "ip", "list", "-f", "value", "-c", "ID")); len(ids) > 0 {
		s.run(append([]string{"floating", "ip", "delete"}, ids...)...)
	}
}

// shell runs commands in a guest by ssh.
type shell struct {
	t       *testing.T
	address string // with "USER@" for another user than root
	key     string
	through string // a guest that forwards the connection, or ""
}

// floatingIP gives an instance a floating IP and waits until ssh works.
func (f *site) floatingIP(s *stock, instance, key string) *shell {
	f.t.Helper()
	address := strings.TrimSpace(s.run("floating", "ip", "create", "outside", "-f", "value", "-c",
		"floating_ip_address"))
	s.run("server", "add", "floating", "ip", instance, address)
	c := &shell{t: f.t, address: address, key: key}
	c.run("true")
	return c
}

func (c *shell) try(command string) (string, error) {
	login := c.address
	if !strings.Contains(login, "@") {
		login = "root@" + login
	}
	args := []string{"-i", c.key, "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
		"-o", "LogLevel=ERROR", "-o", "BatchMode=yes", "-o", "ConnectTimeout=5", "-o", "ServerAliveInterval=5"}
	if c.through != "" {
		args = append(args, "-o", "ProxyCommand=ssh "+strings.Join(args, " ")+" -W %h:%p root@"+c.through)
	}
	out, err := exec.Command("ssh", append(args, login, command)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", command, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

// run repeats a command until it succeeds. The guest may have to boot first, which takes minutes on a busy machine.
func (c *shell) run(command string) (out string) {
	c.t.Helper()
	eventually(c.t, 3*time.Minute, command, func() (err error) {
		out, err = c.try(command)
		return err
	})
	return out
}

// refuse expects a command to fail in the guest, and not because the guest is unreachable.
func (c *shell) refuse(command string) {
	c.t.Helper()
	out, err := c.try(command + " && echo works; true")
	require.NoError(c.t, err)
	require.NotContains(c.t, out, "works", "%s should fail", command)
}
