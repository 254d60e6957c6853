package network

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// makeOutside makes NATBridge if gateway is valid. The bridge and its rule stay when the agent ends,
// because guests do. Without replace an existing rule is kept: each change of nftables makes the next
// comparison read all filters.
func makeOutside(host *space, gateway netip.Prefix, replace bool) error {
	if !gateway.IsValid() {
		return nil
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
	return masquerade(host, gateway.Masked(), replace)
}

// masquerade translates the source addresses of packets from prefix that leave through another device
// than NATBridge.
func masquerade(host *space, prefix netip.Prefix, replace bool) error {
	conn, err := connect(host.ns)
	if err != nil {
		return err
	}
	table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: NATBridge}
	chain := &nftables.Chain{Name: "postrouting", Table: table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource}
	if rules, err := conn.GetRules(table, chain); err == nil && len(rules) > 0 && !replace {
		return nil
	}
	conn.FlushTable(conn.AddTable(table))
	conn.AddChain(chain)
	network, mask := prefix.Addr().As4(), binaryutil.BigEndian.PutUint32(^uint32(0)<<(32-prefix.Bits()))
	name := make([]byte, unix.IFNAMSIZ)
	copy(name, NATBridge)
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4}, // source address
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: mask, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: network[:]},
		&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: name},
		// Packets that only cross a bridge of the agent pass this chain, too.
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte("kn")},
		&expr.Masq{},
	}})
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("translate the addresses of %s: %w", prefix, err)
	}
	return nil
}
