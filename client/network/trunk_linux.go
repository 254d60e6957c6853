package network

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// A subport is a veth pair in the host's namespace. One end has the name of a tap device, and is filtered and
// joined to its bridge like one. Two small BPF programs pass frames between the other end and the tap device of
// the parent, and add and remove the tag. Unlike VLAN devices, they work in kernels without the module 8021q.

// makeSubport makes the pair of devices of a subport. The end outside of the bridge stays down.
func (d *dataplane) makeSubport(t *tap) error {
	peer := deviceName(subportPrefix, t.port)
	made := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: t.device}, PeerName: peer}
	if err := d.add(made, "port "+string(t.port)); err != nil {
		return err
	}
	return d.adopt(peer, "port "+string(t.port))
}

// connectSubports leads the tags of the new taps to their subports, and removes the filters of tags that p no
// longer has. old is as in apply.
func (d *dataplane) connectSubports(old, p *plan, taps []tap, failed failures) {
	wanted := p.tags()
	clean := func(parent string, unwanted func(priority uint16) bool) {
		if l := d.devices[parent]; l != nil && d.hasQdisc[l.Attrs().Index] {
			failed.add(parent, d.removeFilters(l, unwanted))
		}
	}
	for t := range old.tags() { // order-free
		if !wanted[t] {
			clean(t.parent, func(priority uint16) bool { return priority == t.vlan })
		}
	}
	for i := range taps {
		t := &taps[i]
		if old == nil {
			clean(t.device, func(vlan uint16) bool { return vlan <= networks.MaxVLAN && !wanted[tag{t.device, vlan}] })
		}
		if t.tag.parent != "" {
			failed.add(t.device, d.connectSubport(t))
		}
	}
}

func (d *dataplane) connectSubport(t *tap) error {
	name := deviceName(subportPrefix, t.port)
	parent, peer := d.devices[t.tag.parent], d.devices[name]
	if parent == nil || peer == nil {
		return fmt.Errorf("device %s or %s does not exist", t.tag.parent, name)
	}
	_, limited, err := d.flavorLimits(parent)
	if limited { // the filter of the subport would come before that of the limit
		err = errors.New("the flavor limits the outbound traffic of the parent port (want a flavor without that limit)")
	}
	if err != nil {
		return err
	}
	err = errors.Join(d.host.sysctls(map[string]int{"ipv6/conf/" + name + "/disable_ipv6": 1}), d.setMTU(peer, t.mtu),
		d.putProgram(peer, 1, t.tag.vlan, addTag, parent),
		d.putProgram(parent, t.tag.vlan, t.tag.vlan, removeTag, peer))
	if err != nil {
		return err // without its program, the device would hand frames to the host
	}
	return d.host.LinkSetUp(peer)
}

// putProgram makes the frames that arrive at a device pass the first part of a program, and then leave by another
// device.
func (d *dataplane) putProgram(l netlink.Link, priority, vlan uint16, first func(vlan int32) asm.Instructions,
	to netlink.Link) error {
	name := fmt.Sprintf("%svlan %d to %d", aliasPrefix, vlan, to.Attrs().Index)
	return d.putFilter(l, priority, func(old netlink.Filter) bool {
		f, ok := old.(*netlink.BpfFilter)
		return ok && f.Name == name
	}, func(at netlink.FilterAttrs) error {
		program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, License: "Apache-2.0",
			Instructions: append(first(int32(vlan)), redirect(to.Attrs().Index)...)})
		if err != nil {
			return fmt.Errorf("load a BPF program: %w", err)
		}
		defer func() { _ = program.Close() }() // the filter keeps it
		return d.host.FilterAdd(&netlink.BpfFilter{FilterAttrs: at, Fd: program.FD(), Name: name, DirectAction: true})
	})
}

// Offsets in the kernel's struct __sk_buff.
const (
	skbHasTag = 20
	skbTag    = 24
)

// addTag gives a frame a tag, and leaves the error in R0.
func addTag(vlan int32) asm.Instructions {
	protocol := binary.NativeEndian.Uint16([]byte{0x81, 0x00})
	return asm.Instructions{asm.Mov.Imm(asm.R2, int32(protocol)), asm.Mov.Imm(asm.R3, vlan), asm.FnSkbVlanPush.Call()}
}

// removeTag removes the tag of a frame, and leaves the error in R0. Frames without this tag go to the next filter.
func removeTag(vlan int32) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_UNSPEC)),
		asm.LoadMem(asm.R2, asm.R1, skbHasTag, asm.Word),
		asm.JEq.Imm(asm.R2, 0, "end"),
		asm.LoadMem(asm.R2, asm.R1, skbTag, asm.Word),
		asm.And.Imm(asm.R2, 0xfff), // without the priority
		asm.JNE.Imm(asm.R2, vlan, "end"),
		asm.FnSkbVlanPop.Call(),
	}
}

// redirect ends a program: it sends the frame to a device, or drops it if R0 has an error.
func redirect(index int) asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.R0),
		asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_SHOT)),
		asm.JNE.Imm(asm.R1, 0, "end"),
		asm.Mov.Imm(asm.R1, int32(index)),
		asm.Mov.Imm(asm.R2, 0),
		asm.FnRedirect.Call(),
		asm.Return().WithSymbol("end"),
	}
}
