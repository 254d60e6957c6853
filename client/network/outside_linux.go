package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// makeOutside makes NATBridge if cfg.NAT is valid. The bridge and its rules stay when the agent ends,
// because guests do. Without replace existing rules are kept: each change of nftables makes the next
// comparison read all filters.
func makeOutside(host *space, cfg *Config, replace bool) error {
	gateway := cfg.NAT
	if !gateway.IsValid() {
		return nil
	}
	// The rules come first, so that no packet crosses the bridge without them.
	if err := loadOutsideRules(host, cfg, replace); err != nil {
		return fmt.Errorf("translate the addresses of %s: %w", gateway.Masked(), err)
	}
	link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: NATBridge}}
	if err := host.LinkAdd(link); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("make bridge %s: %w", NATBridge, err)
	}
	bridge, err := host.LinkByName(NATBridge)
	if err != nil {
		return err
	}
	addr, err := netlink.ParseAddr(gateway.String())
	if err != nil {
		return err
	}
	if err := host.AddrReplace(bridge, addr); err != nil {
		return fmt.Errorf("give %s to bridge %s: %w", gateway, NATBridge, err)
	}
	if err := host.LinkSetUp(bridge); err != nil {
		return err
	}
	if err := host.sysctls(map[string]int{"ipv4/ip_forward": 1}); err != nil {
		return fmt.Errorf("forward packets between devices: %w", err)
	}
	return nil
}

// loadOutsideRules fills the table of NATBridge in one transaction.
func loadOutsideRules(host *space, cfg *Config, replace bool) error {
	conn, err := connect(host.ns)
	if err != nil {
		return err
	}
	machines := machineSet()
	table := machines.Table
	isEmpty := func(chain string) bool {
		rules, err := conn.GetRules(table, &nftables.Chain{Name: chain})
		return err != nil || len(rules) == 0
	}
	if !replace && !slices.ContainsFunc([]string{"input", "forward", "postrouting"}, isEmpty) {
		return nil
	}
	nearby, err := nearbyNetworks(host)
	if err != nil {
		return err
	}
	t := &transaction{Conn: conn}
	conn.FlushTable(conn.AddTable(table))
	t.addSet(machines) // an existing set keeps its addresses until the agent has a view
	destinations := [][]expr.Any{{load(expr.PayloadBaseNetworkHeader, 16, 4),
		&expr.Lookup{SourceRegister: 1, SetName: machines.Name}}}
	for _, network := range nearby {
		destinations = append(destinations, within(expr.PayloadBaseNetworkHeader, 16, network))
	}
	t.hook(table, "input", nftables.ChainHookInput, 0, guardCluster(cfg.ClusterPorts, nil)...)
	// Packets between floating IPs only cross the bridge, and keep their source.
	crossing := slices.Concat(isNATBridge(expr.MetaKeyOIFNAME, expr.CmpOpEq), then(expr.VerdictAccept))
	t.hook(table, "forward", nftables.ChainHookForward, 0,
		append([][]expr.Any{crossing}, guardCluster(cfg.ClusterPorts, destinations)...)...)
	chain := conn.AddChain(&nftables.Chain{Name: "postrouting", Table: table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: masquerade(cfg.NAT.Masked())})
	return conn.Flush()
}

// machineSet returns the set of the IPv4 addresses of the cluster's machines, in the table of NATBridge.
func machineSet() *nftables.Set {
	table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: NATBridge}
	return &nftables.Set{Table: table, Name: "machines", KeyType: nftables.TypeIPAddr}
}

// guardMachines fills machineSet with the peers of the tunnels and with cfg.Machines. old is as in apply.
// Only a comparison with the kernel asks for the latter, because it may have to resolve their names.
func (d *dataplane) guardMachines(old, p *plan) error {
	if !d.cfg.NAT.IsValid() {
		return nil
	}
	if old == nil {
		d.resolveMachines()
	}
	machines := append([]netip.Addr{}, p.filters.peers...)
	for _, addrs := range d.resolved { // order-free
		machines = append(machines, addrs...)
	}
	machines = slices.DeleteFunc(machines, func(a netip.Addr) bool { return !a.Is4() })
	slices.SortFunc(machines, netip.Addr.Compare)
	machines = slices.Compact(machines)
	known := d.machines != nil && (old != nil || d.filters.untouched())
	if known && slices.Equal(machines, d.machines) {
		return nil
	}
	d.machines = nil
	err := d.filters.commit(func(c *nftables.Conn) error {
		c.FlushSet(machineSet())
		return changeKeys(&transaction{Conn: c}, machineSet(), nil, machines, netip.Addr.AsSlice)
	})
	if err != nil {
		return fmt.Errorf("close the ports of the cluster's machines to %s: %w", NATBridge, err)
	}
	d.machines = machines
	return nil
}

// lookupTimeout limits the time for which the names of machines hold up a comparison.
const lookupTimeout = 2 * time.Second

// resolveMachines updates d.resolved. A name that cannot be resolved keeps its last addresses.
func (d *dataplane) resolveMachines() {
	if d.cfg.Machines == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found := map[string][]netip.Addr{}
	for _, machine := range d.cfg.Machines() {
		name, _, _ := net.SplitHostPort(machine)
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip4", name) // an address needs no query
		if err != nil {
			addrs = d.resolved[name]
		}
		for i := range addrs {
			addrs[i] = addrs[i].Unmap()
		}
		found[name] = addrs
	}
	d.resolved = found
}

// isNATBridge compares the device at which a packet arrives or leaves with NATBridge.
func isNATBridge(key expr.MetaKey, op expr.CmpOp) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: op, Register: 1, Data: deviceKey(NATBridge)}}
}

// masquerade returns the rule that translates the source addresses of packets from prefix that leave
// through another device than NATBridge.
func masquerade(prefix netip.Prefix) []expr.Any {
	return slices.Concat(within(expr.PayloadBaseNetworkHeader, 12, prefix),
		isNATBridge(expr.MetaKeyOIFNAME, expr.CmpOpNeq),
		// Packets that only cross a bridge of the agent pass this chain, too.
		[]expr.Any{&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte("kn")}, &expr.Masq{}})
}

const nfsPort = 2049

// guardCluster returns the rules that drop packets from NATBridge to VXLAN and the other ports of the
// cluster. Such packets would arrive with the address of this host, which hosts and firewalls trust.
//
// The agent does not know every address of every machine, so a single port is closed at all
// destinations. Services on the internet use ports within the ranges, so a range is closed only at
// the destinations that match one of cluster, or everywhere if cluster is nil.
func guardCluster(ports []Ports, cluster [][]expr.Any) (rules [][]expr.Any) {
	const tcpFlags, syn, ack = 13, 0x02, 0x10
	fromBridge := isNATBridge(expr.MetaKeyIIFNAME, expr.CmpOpEq)
	rules = append(rules, slices.Concat(fromBridge, isVXLAN(), then(expr.VerdictDrop)))
	// An NFS server takes a source port below 1024 as proof that root on this host has sent the packet.
	privileged := masked(expr.PayloadBaseTransportHeader, 0, []byte{0xfc, 0}, []byte{0, 0})
	for _, protocol := range []uint8{protoTCP, protoUDP} {
		nfs := match{protocol: protocol, ports: &portRange{nfsPort, nfsPort}}
		rules = append(rules, slices.Concat(fromBridge, nfs.transportExpressions(), privileged, then(expr.VerdictDrop)))
	}
	for _, p := range ports {
		m := match{protocol: protoUDP, ports: &portRange{p.First, p.Last}}
		var opens []expr.Any
		if p.TCP {
			// Replies must pass, because a client outside can have one of these ports as its own.
			m.protocol = protoTCP
			opens = masked(expr.PayloadBaseTransportHeader, tcpFlags, []byte{syn | ack}, []byte{syn})
		}
		destinations := cluster
		if p.First == p.Last || cluster == nil {
			destinations = [][]expr.Any{nil}
		}
		for _, to := range destinations {
			rule := slices.Concat(fromBridge, m.transportExpressions(), opens, to, then(expr.VerdictDrop))
			rules = append(rules, rule)
		}
	}
	return rules
}

// nearbyNetworks returns the IPv4 networks in which the other machines of a cluster are expected: the
// private ranges, and the networks in which the host has an address.
func nearbyNetworks(host *space) ([]netip.Prefix, error) {
	var nearby []netip.Prefix
	for _, private := range []string{"10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16"} {
		nearby = append(nearby, netip.MustParsePrefix(private))
	}
	addrs, err := host.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("list the addresses of the host: %w", err)
	}
	for _, a := range addrs {
		own, err := netip.ParsePrefix(a.IPNet.String())
		if err == nil && !own.Addr().IsPrivate() && !own.Addr().IsLoopback() {
			nearby = append(nearby, own.Masked())
		}
	}
	return nearby, nil
}
