package network

import (
	"fmt"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// probe returns why the kernel cannot carry some types of networks. It tries the devices and rules
// in a network namespace that vanishes afterwards.
func probe() map[networks.NetworkType]string {
	if os.Geteuid() != 0 {
		return missingAll("the agent needs to run as root to connect instances to networks")
	}
	if err := (bridgeFilter{}).load(); err != nil {
		return missingAll(err.Error())
	}
	missing := map[networks.NetworkType]string{}
	if err := inScratch(func(in *space) error { return probeAll(in, missing) }); err != nil {
		return missingAll(err.Error())
	}
	return missing
}

// inScratch calls f in a network namespace that vanishes afterwards.
func inScratch(f func(*space) error) error {
	return nsthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("the kernel cannot make network namespaces: %w", err)
		}
		scratch, err := openSpace("")
		if err != nil {
			return err
		}
		defer scratch.close()
		return f(scratch)
	})
}

// probeAll fails if no network can work, and records in missing what single types lack.
func probeAll(in *space, missing map[networks.NetworkType]string) error {
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "knb"}}
	if err := in.LinkAdd(bridge); err != nil {
		return fmt.Errorf("the kernel cannot make bridges: %w", err)
	}
	if err := in.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "kn0"}, PeerName: "kn1"}); err != nil {
		return fmt.Errorf("the kernel cannot make veth devices: %w", err)
	}
	if err := makeTap("kn2", &Config{}, false, func() error { return nil }); err != nil {
		return fmt.Errorf("the kernel cannot make tap devices: %w", err)
	}
	f := filters{host: in.ns}
	if err := f.sync(&ruleset{}, []string{"knb"}); err != nil {
		return fmt.Errorf("the kernel cannot load the filters of security groups (it needs nftables for the "+
			"families bridge and inet, and conntrack with zones and marks): %w", err)
	}
	vxlan := &netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "knx"}, VxlanId: 1, Port: vxlanPort}
	if err := in.LinkAdd(vxlan); err != nil {
		missing[networks.TypeVXLAN] = "the kernel cannot make VXLAN devices: " + err.Error()
	}
	vlan := &netlink.Vlan{LinkAttrs: netlink.LinkAttrs{Name: "knv", ParentIndex: bridge.Attrs().Index}, VlanId: 1,
		VlanProtocol: netlink.VLAN_PROTOCOL_8021Q}
	if err := in.LinkAdd(vlan); err != nil {
		missing[networks.TypeVLAN] = "the kernel cannot make VLAN devices: " + err.Error()
	}
	return nil
}

const scratchPort structs.PortID = "00000000-0000"

// probePortFeatures returns why the kernel cannot serve QoS policies or trunks, with the code that serves them.
func probePortFeatures(in *space) error {
	d := &dataplane{host: in, devices: map[string]netlink.Link{}, hasQdisc: map[int]bool{}}
	if err := d.add(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "kn0"}, PeerName: "kn1"}, "probe"); err != nil {
		return fmt.Errorf("the kernel cannot make veth devices: %w", err)
	}
	l, rate := d.devices["kn0"], networks.Rate{PerSecond: 1000}
	if err := d.shapeTap(l, &tap{port: scratchPort, bandwidth: bandwidth{rate, rate}}); err != nil {
		return fmt.Errorf("the kernel cannot limit the bandwidth of ports (it needs the modules sch_tbf, sch_ingress, "+
			"cls_u32, act_mirred and ifb): %w", err)
	}
	if err := d.putProgram(l, 1, 1, removeTag, l); err != nil {
		return fmt.Errorf("the kernel cannot connect the subports of trunks (it needs the module cls_bpf): %w", err)
	}
	c, err := connect(in.ns)
	if err != nil {
		return err
	}
	table := c.AddTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyBridge})
	c.AddRule(&nftables.Rule{Table: table, Chain: c.AddChain(&nftables.Chain{Table: table, Name: "probe"}),
		Exprs: []expr.Any{overRate(rate)}})
	if err := c.Flush(); err != nil {
		return fmt.Errorf("the kernel cannot limit packet rates (it needs the module nft_limit): %w", err)
	}
	return nil
}
