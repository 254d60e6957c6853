//go:build e2e

package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestNetworkGuestsKeepPortFeatures gives a real guest a forwarded port, a provider rule, a bandwidth limit and a
// subport. They hold while the host's agent is killed, follow the changes made meanwhile, and leave nothing behind.
func TestNetworkGuestsKeepPortFeatures(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 1)
	s, host := f.stock(f.servers[0]), f.clients[0]
	s.quick = true
	key := f.prepareGuests(s)
	run := func(line string) string { return strings.TrimSpace(s.run(strings.Fields(line)...)) }
	bin, err := binary()
	require.NoError(t, err)
	cli := &awsTools{t: t, dir: t.TempDir(), env: s.env}

	run("router add subnet red static")
	run("network qos policy create slow")
	run("network qos rule create --type bandwidth-limit --max-kbps 1000 --egress slow")
	run("port create --network red --fixed-ip ip-address=10.1.0.11 --qos-policy slow parent")
	mac := run("port create --network static --fixed-ip ip-address=10.2.0.11 -f value -c mac_address tagged")
	run("network trunk create --parent-port parent --subport port=tagged,segmentation-type=vlan,segmentation-id=100 t")
	run("server create --image guest --flavor small --key-name k --port parent vm")
	address := run("floating ip create -f value -c floating_ip_address outside")
	run("floating ip port forwarding create --port parent --internal-ip-address 10.1.0.11 --protocol tcp " +
		"--internal-protocol-port 22 --external-protocol-port 2222 " + address)
	waitBooted(s, "vm", "source=openstack")
	vm := &shell{t: t, address: "ssh://root@" + address + ":2222", key: key}
	vm.run("ip link add link eth0 name eth0.100 type vlan id 100; ip link set eth0.100 address " + mac +
		"; ip addr add 10.2.0.11/24 dev eth0.100; ip link set eth0.100 up")

	outside, bySubport := "ping -c 1 -W 2 "+f.wire.outside(), "ping -c 1 -W 2 -I eth0.100 10.2.0.1"
	fails := func(command string) { vm.run("! " + command) }
	const atTheLimit = 6 * time.Second // for the 750 kB; load on the machine can only make it longer
	download := func() time.Duration {
		start := time.Now()
		out, err := vm.try("head -c 750000 /dev/zero")
		require.NoError(t, err)
		require.Len(t, out, 750000)
		return time.Since(start)
	}
	allHold := func(when string) {
		t.Log(when)
		vm.run(bySubport)
		vm.refuse(outside)
		require.Greater(t, download(), atTheLimit*9/10)
	}
	vm.run(outside)
	cli.run(bin, "provider-rule", "set", "-protocol", "icmp", "-remote", f.wire.outside(), "quiet")
	fails(outside)
	allHold("with the agent")
	host.kill()
	allHold("without the agent")
	host.start()
	changes := func() int {
		n, err := strconv.Atoi(vm.run("cat /sys/class/net/eth0/carrier_changes"))
		require.NoError(t, err)
		return n
	}
	before := changes()
	eventually(t, time.Minute, "the new agent answers", func() error {
		_, err := cli.try(bin, "instance", "reset-network", "vm")
		return err
	})
	require.Equal(t, before+2, changes(), "the guest loses its link and gets it back")
	allHold("with a new agent")

	host.kill()
	cli.run(bin, "provider-rule", "delete", "quiet")
	run("port unset --qos-policy parent")
	run("network trunk unset --subport tagged t")
	host.start()
	vm.run(outside)
	fails(bySubport)
	eventually(t, time.Minute, "the limit is gone", func() error {
		if d := download(); d > atTheLimit*3/4 {
			return fmt.Errorf("the download takes %v", d)
		}
		return nil
	})

	cli.run(bin, "provider-rule", "set", "-protocol", "tcp", "-port", "25", "smtp")
	run("port set --qos-policy slow parent")
	run("network trunk set --subport port=tagged,segmentation-type=vlan,segmentation-id=100 t")
	vm.run(bySubport)
	require.ErrorContains(t, f.leftovers(host), "kni", "the check for leftovers finds the queue of the limit")
	run("server delete vm")
	host.kill()
	cli.run(bin, "floating-ip", "delete", address) // with its port forwarding
	host.start()
	eventually(t, 2*time.Minute, "the instance is gone", func() error {
		_, err := s.try("network", "trunk", "delete", "t")
		return err
	})
	for _, line := range []string{"port delete parent tagged", "router remove subnet red red",
		"router remove subnet red static", "router remove subnet blue blue", "router delete red blue"} {
		run(line)
	}
	f.requireClean(time.Minute)
}
