package hostcheck

import (
	"context"
	"flag"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var long = flag.Bool("long", false, "also run ufw and firewalld")

// machine is a host with a physical bridge, on which another machine is, and with the NAT bridge.
type machine struct {
	t       *testing.T
	checker *Checker
}

// setup gives the machine its own /etc and /run, and a systemctl that runs the commands of a unit.
const setup = `
mount --make-rprivate /
mount -t proc proc /proc
for dir in /run /var/log; do mount -t tmpfs tmpfs $dir; done
mkdir -p /run/upper /run/work /run/bin /run/dbus /run/systemd/system
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
mkdir -p /etc/systemd/system
cat > /run/bin/systemctl <<'END'
#!/bin/sh -e
[ "$1" = restart ] || exit 0
shift
for unit; do
	name=$(printf %s "$unit" | sed 's/.*@//; s/.service//; s/\\x2d/-/g')
	file=systemd/system/$(printf %s "$unit" | sed 's/@.*/@.service/')
	cat /etc/$file /usr/lib/$file 2>/dev/null | sed -n "s/%I/$name/g; s/^ExecStart=-*//p" | sh -e
done
END
chmod +x /run/bin/systemctl
ip link set lo up
ip netns add other
ip link add br-ex type bridge
ip link add kilonova0 type bridge
ip link add eth0 master br-ex up type veth peer name eth0 netns other
ip addr add 192.0.2.1/24 dev br-ex
ip addr add 172.24.4.1/24 dev kilonova0
ip link set br-ex up
ip link set kilonova0 up
ip -n other addr add 192.0.2.2/24 dev eth0
ip -n other link set eth0 up
echo 1 > /proc/sys/net/ipv4/ip_forward
echo 0 > /proc/sys/net/ipv4/icmp_ratelimit
for family in ip ip6; do echo 1 > /proc/sys/net/bridge/bridge-nf-call-${family}tables; done
`

// onMachine runs the test again in new namespaces, and calls f there. Its processes end with it.
func onMachine(t *testing.T, programs string, f func(m *machine)) {
	const inside = "KILONOVA_TEST_MACHINE"
	if os.Getenv(inside) != "" && os.Getpid() == 1 {
		t.Setenv("PATH", "/run/bin:"+os.Getenv("PATH"))
		c := config.Default()
		c.DataDir, c.Server.Enabled, c.Client.Enabled = t.TempDir(), true, true
		c.RPC = config.Endpoint{Bind: "0.0.0.0:4747", Advertise: "192.0.2.1:4747"}
		c.HTTP.Bind, c.Serf.Bind = "0.0.0.0:4746", "0.0.0.0:4748"
		c.Client.Network = config.Network{BridgeMappings: map[string]string{"provider": "br-ex"},
			NATAddress: config.DefaultNATAddress}
		bridges := c.Client.Network.Bridges()
		m := &machine{t, &Checker{Config: c, Thorough: true, Servers: func() []string { return nil },
			Network: func() []driver.HostCheck { return network.Checks(network.Config{BridgeMappings: bridges}) }}}
		m.shell(setup)
		f(m)
		return
	}
	t.Parallel()
	if os.Geteuid() != 0 {
		testtool.Missing(t, "namespaces need root")
	}
	for program := range strings.FieldsSeq("ip iptables " + programs) {
		if _, err := exec.LookPath(program); err != nil {
			testtool.Missing(t, program+" is not installed")
		}
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=9m", "-long")
	cmd.Env = append(os.Environ(), inside+"=1", "DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/dbus/system_bus_socket")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	require.NoError(t, err)
}

func (m *machine) shell(script string) {
	m.t.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	require.NoError(m.t, err, "%s\n%s", script, out)
}

func (m *machine) bridge() driver.HostCheck { return m.checker.Local(m.t.Context())[1] }

func (m *machine) ports() driver.HostCheck { return m.checker.Remote(m.t.Context())[0] }

// cure runs the cure of a check that must fail and then pass.
func (m *machine) cure(check func() driver.HostCheck, problem string) {
	m.t.Helper()
	c := check()
	m.t.Logf("%s\n%s", c.Text, c.Cure)
	require.False(m.t, c.Passed)
	require.Contains(m.t, c.Text, problem)
	m.shell(c.Cure)
	m.requirePassed(check())
}

func (m *machine) requirePassed(c driver.HostCheck) {
	m.t.Helper()
	require.True(m.t, c.Passed, "%s\n%s", c.Text, c.Cure)
	require.NotContains(m.t, c.Text, "not tried")
}

func (m *machine) requireNoCommands() {
	m.t.Helper()
	require.Empty(m.t, firewall.Commands(m.t.Context(), firewall.NeedsOf(m.checker.Config)))
}

// closedFromOutside returns the purposes of the ports that the other machine does not reach.
func (m *machine) closedFromOutside() (closed []string) {
	l, err := net.Listen("tcp", m.checker.Config.RPC.Advertise)
	require.NoError(m.t, err)
	defer l.Close()
	targets := m.checker.targets(firewall.NeedsOf(m.checker.Config).Ports, nil,
		[]instances.HostPeer{{RPCAddr: l.Addr().String(), Tunnel: netip.MustParseAddr("192.0.2.1")}})
	for _, target := range append(targets, target{purpose: "other", protocol: "tcp", address: "192.0.2.1:5432"}) {
		ctx, cancel := context.WithTimeout(m.t.Context(), 2*time.Second)
		require.NoError(m.t, nsthread.Inside("/run/netns/other", func() error {
			target.try(ctx)
			return nil
		}))
		if cancel(); !target.reached && target.purpose != "live migration" {
			closed = append(closed, target.purpose)
		}
	}
	return closed
}

const allBridges = "(knb...); the host drops packets that cross bridge br-ex; the host drops packets to other " +
	"machines from bridge kilonova0"

func TestForwardPolicy(t *testing.T) {
	onMachine(t, "", func(m *machine) {
		m.requirePassed(m.bridge())
		m.shell("ln -s /bin/true /run/bin/dockerd")
		require.NotEmpty(t, firewall.Commands(t.Context(), firewall.NeedsOf(m.checker.Config)), "Docker may start")
		m.shell("iptables -P FORWARD DROP; ip6tables -P FORWARD DROP")
		m.cure(m.bridge, allBridges)
		m.requireNoCommands()

		m.shell("iptables -D FORWARD -o kilonova0 -j ACCEPT; rmdir /run/systemd/system")
		require.Empty(t, m.bridge().Blocks)
		m.cure(m.bridge, "from other machines to the floating IPs")
		m.shell("test -z \"$(ip -o link | grep -e -check; ip route | grep 198.19)\"")

		m.shell("iptables -I FORWARD -m length --length 1:1500 -j DROP")
		require.Contains(t, m.bridge().Text, "no known firewall lacks a rule")
	})
}

func TestUFW(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	onMachine(t, "ufw", func(m *machine) {
		m.requireNoCommands()
		m.shell("ufw --force enable; ufw allow from 192.0.2.0/24 to any port 4747 proto tcp")
		m.cure(m.bridge, allBridges)
		require.Equal(t, []string{"gossip", "volumes", "other"}, m.closedFromOutside())
		require.NotContains(t, m.ports().Cure, "4747")
		m.cure(m.ports, "closes ports")
		m.shell("ufw disable; ufw --force enable")
		m.requirePassed(m.bridge())
		require.Equal(t, []string{"other"}, m.closedFromOutside())
		m.requireNoCommands()
	})
}

func TestFirewalld(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	onMachine(t, "firewalld dbus-daemon", func(m *machine) {
		m.shell(`dbus-daemon --system --fork --nopidfile
			firewalld --nofork --nopid --log-target file >/dev/null 2>&1 &`)
		require.Eventually(t, func() bool { return exec.Command("firewall-cmd", "--state").Run() == nil },
			2*time.Minute, 200*time.Millisecond)
		require.Contains(t, m.bridge().Text, allBridges)
		m.shell("iptables -P FORWARD DROP") // Docker
		m.cure(m.bridge, allBridges)
		require.Equal(t, []string{"RPC", "gossip", "VXLAN", "volumes", "other"}, m.closedFromOutside())
		m.shell(`rule='rule family=ipv4 source address=192.0.2.0/24 port port=4747 protocol=tcp accept'
			firewall-cmd --add-rich-rule="$rule"; firewall-cmd --permanent --add-rich-rule="$rule"`)
		require.NotContains(t, m.ports().Cure, "4747")
		m.cure(m.ports, "closes ports")
		m.requirePassed(m.bridge())

		m.shell(`iptables -P FORWARD ACCEPT; sed -i s/rpfilter=no/rpfilter=yes/ /etc/firewalld/firewalld.conf
			firewall-cmd --reload`)
		m.cure(m.bridge, "drops IPv6 packets")
		require.Equal(t, []string{"other"}, m.closedFromOutside())
		m.requireNoCommands()
	})
}
