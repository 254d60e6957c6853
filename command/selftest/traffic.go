package selftest

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
)

// tunnels are the types of networks that hosts carry in UDP. Only an external Neutron has Geneve.
var tunnels = map[string]struct {
	name           string
	port, overhead int // overhead in bytes, over IPv4
}{
	"vxlan":  {"VXLAN", 4789, 50},
	"geneve": {"Geneve", 6081, 58},
}

func breaksBridges(c api.FailedCheck) bool { return c.Blocks == "networks" }

func (g *guest) whyNoMetadata() error {
	switch {
	case hasOnlySwitches(g.home):
		return skip("the host has no metadata service; its guests read a config drive")
	case g.noNetwork != nil:
		return g.noNetwork
	case !slices.ContainsFunc(g.network.subnets, func(s subnet) bool { return s.DHCP }):
		return skip("a network without DHCP has no metadata service")
	}
	return nil
}

func (g *guest) checkMetadata(ctx context.Context) (string, error) {
	if err := cmp.Or(g.whyNoMetadata(), g.whySilent()); err != nil {
		return "", err
	}
	last, err := g.watch(ctx, func(f facts) bool {
		return f["metadata"] == 1 || f["metadata_failures"] >= settleRounds
	})
	if err != nil || last["metadata"] == 1 {
		return "the guest has read its name", err
	}
	f := &failure{text: "the guest cannot read its name from 169.254.169.254",
		cause: "the firewall of " + g.home.Name + " drops DHCP or other packets on its bridges",
		cure:  "run `kilonova host check` on " + g.home.Name + ", and the commands that it prints"}
	return "", f.blame(g.current(ctx, g.home), breaksBridges)
}

func (g *guest) checkPacket(ctx context.Context) (string, error) {
	if err := cmp.Or(g.noNetwork, g.whySilent(), g.whyAlone(), g.peer.whySilent()); err != nil {
		return "", err
	}
	largest := 0
	_, ok, err := g.expect(ctx, func(f facts) bool {
		largest = max(largest, f["packet"])
		return largest == g.network.MTU
	})
	g.largestPacket = largest
	switch {
	case err != nil || ok:
		return fmt.Sprintf("%d bytes to %s and back", largest, g.peer.home.Name), err
	case largest == 0:
		return "", g.explainNoPacket(ctx)
	}
	overhead := tunnels[g.network.Type].overhead
	return "", &failure{
		text: fmt.Sprintf("packets of %d bytes reach the guest on %s, but not those of %d", largest, g.peer.home.Name,
			g.network.MTU),
		cause: fmt.Sprintf("the network between the hosts has an MTU of about %d", largest+overhead),
		cure: fmt.Sprintf("raise the MTU of their interfaces and switches to %d; or set server.network.mtu = %d on "+
			"all servers (Neutron: global_physnet_mtu), and lower the MTU of existing networks",
			g.network.MTU+overhead, largest+overhead)}
}

func (g *guest) explainNoPacket(ctx context.Context) error {
	a, b := g.current(ctx, g.home), g.current(ctx, g.peer.home)
	f := &failure{text: "no packet reaches the guest on " + b.Name,
		cause: fmt.Sprintf("the network between the hosts does not carry %s networks", g.network.Type),
		cure:  "check bridge_mappings of both hosts, and the VLANs on their switch ports"}
	tunnel, isTunnel := tunnels[g.network.Type]
	switch {
	case g.status[stepMetadata] == Failed || g.peer.status[stepMetadata] == Failed:
		f.cause = "a guest has no network even within its host"
		f.cure = "fix the step metadata first"
	case isTunnel:
		f.cause = fmt.Sprintf("%s (UDP port %d) is blocked between %s and %s", tunnel.name, tunnel.port, tunnelEnd(a),
			tunnelEnd(b))
		f.cure = fmt.Sprintf("open UDP %d in the firewalls of both hosts and between them; if an address is wrong, "+
			"set client.network.tunnel_address", tunnel.port)
	}
	return f.blame(b, breaksBridges).blame(a, breaksBridges)
}

func tunnelEnd(h *api.Host) string {
	if h.Network == nil {
		return h.Name
	}
	return h.Name + " (" + h.Network.TunnelAddress + ")"
}

// checkSecurityGroup opens a port for the peer, and closes it. Only that shows that the group blocks, and nothing else.
func (g *guest) checkSecurityGroup(ctx context.Context) (string, error) {
	if err := cmp.Or(g.noNetwork, g.whySilent(), g.peer.whySilent()); err != nil {
		return "", err
	}
	if !g.network.PortSecurity {
		return "", skip("the network " + g.network.Name + " has no port security")
	}
	if g.status[stepPacket] == Failed && g.largestPacket == 0 {
		return "", skip("needs packets between the guests")
	}
	rule, err := g.allow(ctx, object{"protocol": "tcp", "port_range_min": probedPort, "port_range_max": probedPort,
		"remote_ip_prefix": g.peer.port.address() + "/32"})
	if err != nil {
		return "", err
	}
	f := &failure{text: "a new rule does not open its port",
		cause: "the firewall of " + g.home.Name + " or of the image drops TCP between guests",
		cure:  "run `kilonova host check` on " + g.home.Name + ", and read the log of its agent"}
	_, ok, err := g.peer.expect(ctx, func(f facts) bool { return f["open"] == 1 })
	if err != nil {
		return "", err
	}
	if !ok {
		return "", f.blame(g.current(ctx, g.home), breaksBridges)
	}
	if err := g.Network.Write(ctx, http.MethodDelete, "security-group-rules/"+rule, nil, nil); err != nil {
		return "", err
	}
	wasClosed := false // a single timeout can be that of a slow guest
	_, ok, err = g.peer.expect(ctx, func(f facts) bool {
		before := wasClosed
		wasClosed = f["open"] == 0 && f["packet"] > 0
		return before && wasClosed
	})
	if err != nil || ok {
		return "a port is open with its rule, and blocked without", err
	}
	f.text = "a port is open without a rule"
	f.cause = g.home.Name + " does not filter the packets of its guests"
	return "", f.blame(g.current(ctx, g.home), breaksBridges)
}

// checkFloatingIP has the guest reach its own floating IP, and by it the gateway of the external network.
func (g *guest) checkFloatingIP(ctx context.Context) (string, error) {
	err := cmp.Or(g.noNetwork, g.noFloatingIP)
	if gophercloud.ResponseCodeIs(err, http.StatusConflict) {
		return "", &failure{text: err.Error(), cause: "the network " + g.external.Name + " has too few free addresses",
			cure: "add addresses to its pool, or test fewer hosts at once with -host"}
	}
	if err != nil {
		return "", err
	}
	body := object{"floatingip": object{"port_id": g.port.ID}}
	err = g.Network.Write(ctx, http.MethodPut, "floatingips/"+g.floatingIP.ID, body, nil)
	if err != nil || g.whySilent() != nil {
		return g.floatingIP.Address + " is attached; not checked inside the guest", err
	}
	gateway := g.external.gatewayOf(g.floatingIP.Address)
	if gateway == "" {
		return "", skip("the network " + g.external.Name + " has no gateway that could answer")
	}
	last, ok, err := g.expect(ctx, usesFloatingIP)
	if err != nil || ok {
		return "the gateway " + gateway + " answers " + g.floatingIP.Address, err
	}
	f := g.explainNoGateway(ctx)
	f.text = "the gateway " + gateway + " does not answer " + g.floatingIP.Address
	if last["gateway"] == 1 {
		f.text = g.floatingIP.Address + " does not lead to the guest"
	}
	return "", f
}

func usesFloatingIP(f facts) bool { return f["floating"] == 1 && f["gateway"] == 1 }

func (g *guest) explainNoGateway(ctx context.Context) *failure {
	physical, h := g.external.Physical, g.current(ctx, g.home)
	f := &failure{
		cause: fmt.Sprintf("the bridge of %s for the physical network %s has no link to the gateway, or the gateway "+
			"answers no ping", h.Name, physical),
		cure: fmt.Sprintf("make the bridge that bridge_mappings names for %s on %s, with a network card in it; see "+
			`"Physical networks" in the manual`, physical, h.Name)}
	if !reaches(h, physical) {
		f.cause = fmt.Sprintf("%s has no bridge for the physical network %s, and reaches no gateway host with one",
			h.Name, physical)
		f.cure = fmt.Sprintf("name a bridge for %s in client.network.bridge_mappings of at least one host, and open "+
			"UDP 4789 to that host", physical)
	}
	// A loss on the bridge of a physical network is only a warning of the check.
	f.blame(h, func(c api.FailedCheck) bool { return c.Name == "bridge" })
	return f.blame(h, func(c api.FailedCheck) bool {
		return c.Name == "physical" && (c.Blocks == "ports on "+physical || strings.Contains(c.Text, physical))
	})
}
