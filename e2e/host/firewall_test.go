//go:build e2e

package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// dockerUnit does to the machine what Docker's daemon does at each boot.
const dockerUnit = `[Service]
Type=oneshot
ExecStart=modprobe br_netfilter
ExecStart=sysctl net.bridge.bridge-nf-call-iptables=1
ExecStart=iptables -P FORWARD DROP
[Install]
WantedBy=multi-user.target
`

// The first steps behind each firewall, with floating IPs behind NAT and on the machine's bridge.
func TestFirewalls(t *testing.T) {
	t.Parallel()
	for _, firewall := range []struct{ name, enable, cure string }{
		{"ufw", "sudo ufw allow ssh; sudo ufw --force enable", "ufw route allow"},
		{"firewalld", "sudo systemctl enable --now firewalld 2>&1", "firewall-cmd"},
		{"docker", "sudo tee /etc/systemd/system/docker.service >/dev/null <<E\n" + dockerUnit +
			"E\nsudo systemctl enable --now docker 2>&1", "kilonova-forward"},
	} {
		t.Run(firewall.name, func(t *testing.T) {
			l := newLAN(t, 1)
			m := l.installed(1)
			m.run(firewall.enable)
			m.run(`echo 'client {
				network { bridge_mappings = { office = "br0" } }
			}' | sudo tee -a /etc/kilonova/kilonova.hcl`)
			require.Contains(t, m.run("sudo kilonova init -yes 2>&1"), firewall.cure)
			m.addImage()
			m.reboot() // the rules must last
			m.awaitHost("node-1")
			require.Contains(t, m.run("sudo kilonova init"), "Nothing needs to change")

			address := m.runGuest("")
			m.routeNAT()
			guest := l.login(address)
			l.requireNAT(guest)
			openstack := m.openstack("/etc/kilonova/openrc")
			m.addVolume(guest, openstack).requireData()

			m.run("kilonova floating-ip delete " + address + "; kilonova network create -external -physical office " +
				"-cidr 192.0.2.0/24 -pool 192.0.2.100-192.0.2.109 -router router office")
			guest = l.login(m.run("kilonova floating-ip create -network office -instance hello -t '{{.address}}'"))
			guest.run("ping -c 1 -W 20 " + gateway)
			m.requireQuiet()
		})
	}
}
