package driver

import (
	"net/netip"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func interfaceRequestToProto(in *InterfaceRequest) *driverpb.InterfaceRequest {
	if in == nil {
		return nil
	}
	return &driverpb.InterfaceRequest{
		Ref:       refToProto(&in.InstanceRef),
		Interface: ifaceToProto(&in.Interface),
	}
}

func interfaceRequestFromProto(in *driverpb.InterfaceRequest) *InterfaceRequest {
	if in == nil {
		return nil
	}
	return &InterfaceRequest{
		InstanceRef: refFromProto(in.Ref),
		Interface:   value(ifaceFromProto(in.Interface)),
	}
}

func ifaceToProto(in *Interface) *driverpb.Interface {
	if in == nil {
		return nil
	}
	out := &driverpb.Interface{Id: in.ID, Mac: in.MAC, Model: in.Model, Mtu: int64(in.MTU)}
	switch in.Kind() {
	case InterfaceTap:
		out.Kind = &driverpb.Interface_Tap{Tap: tapToProto(in.Tap)}
	case InterfaceVhostUser:
		out.Kind = &driverpb.Interface_VhostUser{VhostUser: vhostUserToProto(in.VhostUser)}
	case InterfaceHostDevice:
		out.Kind = &driverpb.Interface_HostDevice{HostDevice: hostDeviceToProto(in.HostDevice)}
	case InterfaceMacvtap:
		out.Kind = &driverpb.Interface_Macvtap{Macvtap: macvtapToProto(in.Macvtap)}
	case InterfaceSwitchPort:
		out.Kind = &driverpb.Interface_SwitchPort{SwitchPort: switchPortToProto(in.SwitchPort)}
	}
	return out
}

func ifaceFromProto(in *driverpb.Interface) *Interface {
	if in == nil {
		return nil
	}
	return &Interface{
		ID:         in.Id,
		MAC:        in.Mac,
		Model:      in.Model,
		MTU:        int(in.Mtu),
		Tap:        tapFromProto(in.GetTap()),
		VhostUser:  vhostUserFromProto(in.GetVhostUser()),
		HostDevice: hostDeviceFromProto(in.GetHostDevice()),
		Macvtap:    macvtapFromProto(in.GetMacvtap()),
		SwitchPort: switchPortFromProto(in.GetSwitchPort()),
	}
}

func tapToProto(in *TapInterface) *driverpb.TapInterface {
	if in == nil {
		return nil
	}
	return &driverpb.TapInterface{Device: in.Device, Queues: int64(in.Queues)}
}

func tapFromProto(in *driverpb.TapInterface) *TapInterface {
	if in == nil {
		return nil
	}
	return &TapInterface{Device: in.Device, Queues: int(in.Queues)}
}

func vhostUserToProto(in *VhostUserInterface) *driverpb.VhostUserInterface {
	if in == nil {
		return nil
	}
	return &driverpb.VhostUserInterface{Socket: in.Socket, Server: in.Server, Queues: int64(in.Queues)}
}

func vhostUserFromProto(in *driverpb.VhostUserInterface) *VhostUserInterface {
	if in == nil {
		return nil
	}
	return &VhostUserInterface{Socket: in.Socket, Server: in.Server, Queues: int(in.Queues)}
}

func hostDeviceToProto(in *HostDeviceInterface) *driverpb.HostDeviceInterface {
	if in == nil {
		return nil
	}
	return &driverpb.HostDeviceInterface{Address: in.Address, Vlan: int64(in.VLAN)}
}

func hostDeviceFromProto(in *driverpb.HostDeviceInterface) *HostDeviceInterface {
	if in == nil {
		return nil
	}
	return &HostDeviceInterface{Address: in.Address, VLAN: int(in.Vlan)}
}

func macvtapToProto(in *MacvtapInterface) *driverpb.MacvtapInterface {
	if in == nil {
		return nil
	}
	return &driverpb.MacvtapInterface{Device: in.Device, Mode: in.Mode}
}

func macvtapFromProto(in *driverpb.MacvtapInterface) *MacvtapInterface {
	if in == nil {
		return nil
	}
	return &MacvtapInterface{Device: in.Device, Mode: in.Mode}
}

func switchPortToProto(in *SwitchPortInterface) *driverpb.SwitchPortInterface {
	if in == nil {
		return nil
	}
	return &driverpb.SwitchPortInterface{Switch: in.Switch, Vlan: int64(in.VLAN), Down: in.Down,
		Filter: portFilterToProto(in.Filter)}
}

func switchPortFromProto(in *driverpb.SwitchPortInterface) *SwitchPortInterface {
	if in == nil {
		return nil
	}
	return &SwitchPortInterface{Switch: in.Switch, VLAN: int(in.Vlan), Down: in.Down,
		Filter: portFilterFromProto(in.Filter)}
}

func portFilterToProto(in *PortFilter) *driverpb.PortFilter {
	if in == nil {
		return nil
	}
	out := &driverpb.PortFilter{Macs: in.MACs, Rules: valuesToProto(in.Rules, filterRuleToProto)}
	for _, address := range in.Addresses {
		out.Addresses = append(out.Addresses, address.String())
	}
	return out
}

func portFilterFromProto(in *driverpb.PortFilter) *PortFilter {
	if in == nil {
		return nil
	}
	out := &PortFilter{MACs: in.Macs, Rules: valuesFromProto(in.Rules, filterRuleFromProto)}
	for _, address := range in.Addresses {
		out.Addresses = append(out.Addresses, prefixFromProto(address))
	}
	return out
}

// prefixFromProto returns the zero Prefix for malformed text, which Validate refuses.
func prefixFromProto(in string) netip.Prefix {
	prefix, _ := netip.ParsePrefix(in)
	return prefix
}

func filterRuleToProto(in *FilterRule) *driverpb.FilterRule {
	return &driverpb.FilterRule{Ingress: in.Ingress, Remote: in.Remote.String(), Protocol: int64(in.Protocol),
		Stateless: in.Stateless, PortMin: int64(in.PortMin), PortMax: int64(in.PortMax),
		IcmpType: optionalTo[int64](in.ICMPType), IcmpCode: optionalTo[int64](in.ICMPCode)}
}

func filterRuleFromProto(in *driverpb.FilterRule) *FilterRule {
	return &FilterRule{Ingress: in.Ingress, Remote: prefixFromProto(in.Remote), Protocol: int(in.Protocol),
		Stateless: in.Stateless, PortMin: int(in.PortMin), PortMax: int(in.PortMax),
		ICMPType: optionalTo[int](in.IcmpType), ICMPCode: optionalTo[int](in.IcmpCode)}
}

// optionalTo converts between two types of a number that may be absent.
func optionalTo[To, From int | int64](in *From) *To {
	if in == nil {
		return nil
	}
	return new(To(*in))
}

func deviceToProto(in *AttachedDevice) *driverpb.AttachedDevice {
	if in == nil {
		return nil
	}
	return &driverpb.AttachedDevice{Id: in.ID, Name: in.Name, Bus: in.Bus, Address: in.Address}
}

func deviceFromProto(in *driverpb.AttachedDevice) *AttachedDevice {
	if in == nil {
		return nil
	}
	return &AttachedDevice{ID: in.Id, Name: in.Name, Bus: in.Bus, Address: in.Address}
}
