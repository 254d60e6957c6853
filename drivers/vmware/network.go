package vmware

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// portGroup is a network of the cluster.
type portGroup struct {
	network     reference
	name        string
	backing     types.BaseVirtualDeviceBackingInfo
	distributed string // the name of its distributed switch, or ""
	vlan        int    // on a distributed switch; 0 for none and for a trunk
}

func (c *cluster) portGroups(ctx context.Context) (groups []portGroup, err error) {
	ofType := func(kind string) []reference {
		return slices.DeleteFunc(slices.Clone(c.networks), func(r reference) bool { return r.Type != kind })
	}
	standard, err := getAll[mo.Network](ctx, c, ofType("Network"), "name")
	if err != nil {
		return nil, err
	}
	for _, n := range standard {
		groups = append(groups, portGroup{network: n.Self, name: unescape(n.Name),
			backing: &types.VirtualEthernetCardNetworkBackingInfo{
				VirtualDeviceDeviceBackingInfo: types.VirtualDeviceDeviceBackingInfo{DeviceName: unescape(n.Name)}}})
	}
	distributed, err := getAll[mo.DistributedVirtualPortgroup](ctx, c, ofType("DistributedVirtualPortgroup"), "config")
	if err != nil {
		return nil, err
	}
	switches := map[reference]*mo.DistributedVirtualSwitch{}
	for _, n := range distributed {
		owner := n.Config.DistributedVirtualSwitch
		if owner == nil || n.Config.Uplink != nil && *n.Config.Uplink {
			continue
		}
		if switches[*owner] == nil {
			switches[*owner] = &mo.DistributedVirtualSwitch{}
			if err := c.get(ctx, *owner, switches[*owner], "name", "uuid"); err != nil {
				return nil, err
			}
		}
		group := portGroup{network: n.Self, name: unescape(n.Config.Name), distributed: unescape(switches[*owner].Name),
			backing: &types.VirtualEthernetCardDistributedVirtualPortBackingInfo{
				Port: types.DistributedVirtualSwitchPortConnection{SwitchUuid: switches[*owner].Uuid,
					PortgroupKey: n.Config.Key}}}
		if setting, ok := n.Config.DefaultPortConfig.(*types.VMwareDVSPortSetting); ok {
			if tag, ok := setting.Vlan.(*types.VmwareDistributedVirtualSwitchVlanIdSpec); ok {
				group.vlan = int(tag.VlanId)
			}
		}
		groups = append(groups, group)
	}
	return groups, nil
}

// unescape returns a name as vCenter shows it. The API has %2f for a slash.
func unescape(name string) string {
	plain, _ := url.PathUnescape(name)
	return cmp.Or(plain, name)
}

// portGroup returns the one for a port. Its Switch names the port group, or with a VLAN the distributed
// switch that has a port group for that VLAN.
func (c *cluster) portGroup(ctx context.Context, port *driver.SwitchPortInterface) (*portGroup, error) {
	groups, err := c.portGroups(ctx)
	if err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g portGroup) bool {
		if port.VLAN == 0 {
			return !strings.EqualFold(g.name, port.Switch)
		}
		return !strings.EqualFold(g.distributed, port.Switch) || g.vlan != port.VLAN
	})
	switch {
	case len(groups) == 1:
		return &groups[0], nil
	case port.VLAN == 0:
		return nil, conflict("the cluster has %d port groups with the name %q (want one)", len(groups), port.Switch)
	}
	return nil, conflict("the cluster has %d port groups for VLAN %d on the distributed switch %q (want one)",
		len(groups), port.VLAN, port.Switch)
}

// newCard returns a network card to add to devices, and its network. model is the image's.
func (c *cluster) newCard(ctx context.Context, devices object.VirtualDeviceList, nic driver.Interface,
	model string) (types.BaseVirtualDevice, reference, error) {
	if nic.SwitchPort == nil {
		return nil, reference{}, driver.Errorf(driver.KindNotSupported, "guests on VMware have only switch ports")
	}
	model, err := choose("hw_vif_model", cmp.Or(nic.Model, model), cardModels)
	if err != nil {
		return nil, reference{}, err
	}
	group, err := c.portGroup(ctx, nic.SwitchPort)
	if err != nil {
		return nil, reference{}, err
	}
	device, err := devices.CreateEthernetCard(model, group.backing)
	if err != nil {
		return nil, reference{}, err
	}
	card := device.(types.BaseVirtualEthernetCard).GetVirtualEthernetCard()
	card.Key, card.MacAddress = devices.NewKey(), nic.MAC
	card.AddressType = string(types.VirtualEthernetCardMacTypeManual)
	card.Connectable = &types.VirtualDeviceConnectInfo{StartConnected: true, Connected: true}
	return device, group.network, nil
}

// device names a port by its MAC address, by which vCenter shows it too.
func (g *guest) device(port string) *driver.AttachedDevice {
	return &driver.AttachedDevice{ID: port, Name: g.Ports[port]}
}

// AttachInterface implements driver.Driver.
func (d *Driver) AttachInterface(ctx context.Context,
	req *driver.InterfaceRequest) (attached *driver.AttachedDevice, err error) {
	nic := req.Interface
	err = d.change(ctx, req.InstanceRef, func(g *guest) error {
		if attached = g.device(nic.ID); attached.Name != "" {
			return nil
		}
		card, _, err := g.cluster.newCard(ctx, nil, nic, g.CardModel)
		if err != nil {
			return err
		}
		g.Ports[nic.ID] = nic.MAC
		attached = g.device(nic.ID)
		return g.reconfigure(ctx, types.VirtualMachineConfigSpec{
			DeviceChange: deviceChange(types.VirtualDeviceConfigSpecOperationAdd, card)})
	})
	return attached, err
}

// DetachInterface implements driver.Driver.
func (d *Driver) DetachInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	return d.change(ctx, req.InstanceRef, func(g *guest) error {
		mac, attached := g.Ports[req.Interface.ID]
		if !attached {
			return nil
		}
		devices, err := g.vm.Device(ctx)
		if err != nil {
			return err
		}
		var change types.VirtualMachineConfigSpec
		for _, device := range devices {
			card, ok := device.(types.BaseVirtualEthernetCard)
			if ok && strings.EqualFold(card.GetVirtualEthernetCard().MacAddress, mac) {
				change.DeviceChange = deviceChange(types.VirtualDeviceConfigSpecOperationRemove, device)
			}
		}
		delete(g.Ports, req.Interface.ID)
		return g.reconfigure(ctx, change)
	})
}
