package probe

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// change returns a step that changes a device of a new VM in a state.
func change(name, assumed string, state uint16, k kind, values wmi.Values) step {
	return step{name, assumed, func(p *prober) string { return p.newVM(1).in(state).modify(k, values) }}
}

// oneMore returns a step that adds a device to a VM that has n of its kind.
func oneMore(name, assumed string, k kind, n int) step {
	return step{name, assumed, func(p *prober) string {
		v := p.newVM(2)
		for range n {
			v.must(v.add(k, identifier()))
		}
		return v.add(k, identifier())
	}}
}

var deviceSteps = []step{
	change("change the processors", done, off, processor, wmi.Values{"VirtualQuantity": uint64(2)}),
	change("change the processors while running", badState, running, processor, wmi.Values{
		"VirtualQuantity": uint64(2),
	}),
	change("change the memory while running", done, running, memory, memoryOf(512)),
	change("odd memory", badParameter, off, memory, memoryOf(257)),
	change("reserve more memory than the VM has", badParameter, off, memory, wmi.Values{"Reservation": uint64(512)}),
	{"dynamic memory with virtual NUMA", badParameter, func(p *prober) string {
		v := p.newVM(1)
		v.must(v.set(wmi.Values{"VirtualNumaEnabled": true}))
		return v.modify(memory, wmi.Values{"DynamicMemoryEnabled": true})
	}},
	{"add a SCSI controller", done, func(p *prober) string { return p.newVM(2).add(scsi, identifier()) }},
	oneMore("add a fifth SCSI controller", badParameter, scsi, 4),
	{"add an IDE controller to generation 2", badParameter, func(p *prober) string { return p.newVM(2).add(ide, nil) }},
	{"add a drive, and get its path at once", "yes", func(p *prober) string {
		v := p.newVM(1)
		a := v.beginAdd(diskDrive, slot(v.part(ide).Path, 0))
		return then(p.wait(a), func() string {
			return yesNo(v.part(diskDrive).Path.Is(wmi.Path(first(a.out, "ResultingResourceSettings"))))
		})
	}},
	{"add a drive in a taken slot", badParameter, func(p *prober) string {
		v := p.newVM(2)
		v.drive()
		return v.add(diskDrive, slot(v.part(scsi).Path, 0))
	}},
	{"add a drive in IDE slot 2", badParameter, func(p *prober) string {
		v := p.newVM(1)
		return v.add(diskDrive, slot(v.part(ide).Path, 2))
	}},
	{"add a drive in SCSI slot 64", badParameter, func(p *prober) string {
		v := p.newVM(2)
		return v.add(diskDrive, slot(v.added(scsi, identifier()), 64))
	}},
	{"add an IDE drive while running", badState, func(p *prober) string {
		v := p.newVM(1).in(running)
		return v.add(diskDrive, slot(v.part(ide).Path, 0))
	}},
	{"add a SCSI drive while saved", badState, func(p *prober) string {
		v := p.newVM(2)
		controller := v.added(scsi, identifier())
		return v.in(saved).add(diskDrive, slot(controller, 0))
	}},
	{"add a DVD drive on SCSI in generation 2", done, func(p *prober) string {
		v := p.newVM(2)
		return v.add(dvdDrive, slot(v.added(scsi, identifier()), 0))
	}},
	{"add a DVD drive while running", badState, func(p *prober) string {
		v := p.newVM(2)
		controller := v.added(scsi, identifier())
		return v.in(running).add(dvdDrive, slot(controller, 0))
	}},
	{"add a DVD drive on SCSI in generation 1", badParameter, func(p *prober) string {
		v := p.newVM(1)
		return v.add(dvdDrive, slot(v.added(scsi, identifier()), 0))
	}},
	{"boot from the boot source of a drive", done, func(p *prober) string {
		v := p.newVM(2)
		for _, source := range p.associated(v.drive(), "Msvm_LogicalIdentity", "Msvm_BootSourceSettingData") {
			return v.set(wmi.Values{"BootSourceOrder": []wmi.Path{source.Path}})
		}
		return "no boot source"
	}},
	change("a serial connection that is no pipe", badParameter, off, serialPort, wmi.Values{
		"Connection": []string{"probe"},
	}),
	{"connect to the pipe of a running VM", done, func(p *prober) string {
		v, pipe, seen := p.newVM(1), `\\.\pipe\`+newName(), ""
		for try := 0; try < 3 && seen != done; try++ {
			seen = v.modify(serialPort, wmi.Values{"Connection": []string{pipe}})
		}
		return then(seen, func() string {
			v.in(running)
			conn, err := p.machine.Dial(p.ctx, pipe)
			if err != nil {
				return "no pipe: " + err.Error()
			}
			_ = conn.Close()
			return done
		})
	}},
}

func acl(action, direction uint8, weight uint16, protocol string, values wmi.Values) wmi.Values {
	return with(wmi.Values{
		"Action": action, "Direction": direction, "Weight": weight, "Protocol": protocol, "LocalPort": "ANY",
		"RemotePort": "ANY", "LocalIPAddress": "ANY", "RemoteIPAddress": "ANY",
	}, values)
}

// features returns a step that adds features to a new port.
func features(name, assumed, class string, all ...wmi.Values) step {
	return step{name, assumed, func(p *prober) string { return p.withPort().addFeatures(class, all...) }}
}

const (
	allow, deny       = 1, 2
	inbound, outbound = 1, 2
)

var vlan = wmi.Values{"OperationMode": uint32(1), "AccessVlanId": uint16(7)}

var portSteps = []step{
	{"add an adapter with a static address", done, func(p *prober) string {
		address := wmi.Values{"Address": "FA163E000001", "StaticMacAddress": true}
		return p.newVM(1).add(adapter, with(identifier(), address))
	}},
	oneMore("add a ninth adapter", done, adapter, 8),
	{"add an adapter to a running generation 1", badState, func(p *prober) string {
		return p.newVM(1).in(running).add(adapter, identifier())
	}},
	{"add an adapter to a running generation 2", done, func(p *prober) string {
		return p.newVM(2).in(running).add(adapter, identifier())
	}},
	{"add a disabled port", done, func(p *prober) string { return p.newVM(2).connect() }},
	{"remove an adapter", "0 ports left", func(p *prober) string {
		v := p.withPort()
		return then(v.remove(v.part(adapter).Path), func() string {
			return fmt.Sprint(len(v.parts(connection.class)), " ports left")
		})
	}},
	features("add a VLAN", done, vlanClass, vlan),
	features("add two VLANs", jobFailed, vlanClass, vlan, vlan),
	{"change a VLAN", comError, func(p *prober) string {
		v := p.withPort()
		v.must(v.addFeatures(vlanClass, vlan))
		return p.call(management, "ModifyFeatureSettings", wmi.Values{"FeatureSettings": []wmi.Settings{
			changeOf(v.part(kind{class: vlanClass}), wmi.Values{"AccessVlanId": uint16(8)}),
		}})
	}},
	features("add port security", done, "Msvm_EthernetSwitchPortSecuritySettingData", wmi.Values{
		"AllowMacSpoofing": false, "EnableDhcpGuard": true, "EnableRouterGuard": true,
	}),
	features("deny the protocol ANY", done, aclClass,
		acl(deny, inbound, 1, "ANY", nil), acl(deny, outbound, 2, "ANY", nil)),
	features("allow TCP ports with state", done, aclClass, acl(allow, inbound, 9, "TCP", wmi.Values{
		"LocalPort": "22-23", "RemoteIPAddress": "192.0.2.0/24", "Stateful": true,
	})),
	features("allow an address with /128", badParameter, aclClass,
		acl(allow, inbound, 9, "TCP", wmi.Values{"RemoteIPAddress": "2001:db8::1/128"})),
	features("allow ICMP with the ports ANY", done, aclClass, acl(allow, inbound, 9, "1", nil)),
	features("allow ICMP with state", badParameter, aclClass,
		acl(allow, inbound, 9, "1", wmi.Values{"Stateful": true})),
	features("add two ACLs of one weight", jobFailed, aclClass,
		acl(deny, inbound, 1, "TCP", nil), acl(deny, inbound, 1, "UDP", nil)),
}
