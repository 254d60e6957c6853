package domain

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// nicModels maps each model to QEMU's device.
var nicModels = map[string]string{
	"virtio": "virtio-net-pci", "e1000": "e1000", "e1000e": "e1000e", "igb": "igb", "rtl8139": "rtl8139",
	"ne2k_pci": "ne2k_pci", "pcnet": "pcnet", "vmxnet3": "vmxnet3",
}

// nicOptions are what flavor and image ask of every interface of a guest.
type nicOptions struct {
	Model     string                               `xml:"model,attr,omitempty"`
	Packed    string                               `xml:"packed,attr,omitempty"`
	IOMMU     string                               `xml:"iommu,attr,omitempty"`
	Bandwidth *libvirtxml.DomainInterfaceBandwidth `xml:"bandwidth"`
}

// nicModelName translates VMware's name of a model, which Nova also accepts.
func nicModelName(name string) string { return strings.Replace(name, "VirtualVmxnet3", "vmxnet3", 1) }

// addInterfaces adds the interfaces. Their taps are the agent's; libvirt neither creates nor removes them.
func (b *builder) addInterfaces() {
	model := b.image("hw_vif_model")
	model.text = nicModelName(model.text)
	options := nicOptions{Model: model.model(b.Host, nicModels), Bandwidth: b.bandwidth()}
	if b.agreed("virtio_packed_ring").isTrue() {
		options.Packed = "on"
	}
	if b.encrypted() {
		options.IOMMU = "on"
	}
	if options != (nicOptions{}) {
		b.notes.Interface = &options
	}
	for _, nic := range b.Spec.Interfaces {
		device := nicModels[nicModelName(nic.Model)]
		if nic.Model != "" && (device == "" || !b.Host.hasDevice(device)) {
			b.fail("interface %s: model %q is not supported (want one that this host's QEMU has of %s)", nic.ID,
				nic.Model, strings.Join(slices.Sorted(maps.Keys(nicModels)), ", "))
		}
		b.err = cmp.Or(b.err, options.check(&nic))
		b.devices.Interfaces = append(b.devices.Interfaces, options.device(&nic))
	}
	b.checkMultiqueue(options.Model)
}

// checkMultiqueue refuses queues that the taps lack: the kernel fixes the mode of a tap when the agent
// creates it.
func (b *builder) checkMultiqueue(model string) {
	v := b.agreed("vif_multiqueue_enabled")
	if !v.isTrue() || b.Spec.VCPUs == 1 || cmp.Or(model, "virtio") != "virtio" {
		return
	}
	single := func(nic driver.Interface) bool { return nic.Tap != nil && nic.Tap.Queues < 2 }
	if slices.ContainsFunc(b.Spec.Interfaces, single) {
		v.refuse("the tap devices of this host have one queue")
	}
}

// bandwidth returns the limits of each interface, or nil.
func (b *builder) bandwidth() *libvirtxml.DomainInterfaceBandwidth {
	limits := func(direction string) *libvirtxml.DomainInterfaceBandwidthParams {
		prefix := "quota:vif_" + direction
		average := int(b.flavor(prefix+"_average").number(0, math.MaxInt32))
		optional := func(v value) *int {
			n := int(v.number(0, math.MaxInt32))
			if n == 0 {
				return nil
			}
			if average == 0 {
				v.refuse("it needs %s_average", prefix)
			}
			return &n
		}
		peak, burst := optional(b.flavor(prefix+"_peak")), optional(b.flavor(prefix+"_burst"))
		if average == 0 {
			return nil
		}
		return &libvirtxml.DomainInterfaceBandwidthParams{Average: &average, Peak: peak, Burst: burst}
	}
	inbound, outbound := limits("inbound"), limits("outbound")
	if inbound == nil && outbound == nil {
		return nil
	}
	return &libvirtxml.DomainInterfaceBandwidth{Inbound: inbound, Outbound: outbound}
}

// Interface connects a guest to the tap device of an interface. model applies if nic names none.
func Interface(nic *driver.Interface, model string) libvirtxml.DomainInterface {
	return nicOptions{Model: model}.device(nic)
}

// InterfaceFor is Interface for a guest that is defined already. The device gets the model, limits
// and options that the guest's flavor and image asked for.
func InterfaceFor(d *libvirtxml.Domain, nic *driver.Interface, model string) libvirtxml.DomainInterface {
	return optionsOf(d, model).device(nic)
}

// CheckInterface returns an ErrInvalid if a guest that is defined already cannot get an interface.
func CheckInterface(d *libvirtxml.Domain, nic *driver.Interface, model string) error {
	running, shared := d.ID != nil, d.MemoryBacking != nil && d.MemoryBacking.MemoryAccess != nil
	if nic.VhostUser != nil && running && !shared { // otherwise the next start brings a new definition
		return invalid("interface %s: vhost-user needs shared memory, which a guest has only if it was started with "+
			"such an interface; stop the instance first", nic.ID)
	}
	return optionsOf(d, model).check(nic)
}

func optionsOf(d *libvirtxml.Domain, model string) *nicOptions {
	options := cmp.Or(readNotes(d).Interface, &nicOptions{})
	options.Model = cmp.Or(options.Model, model)
	return options
}

// check refuses an interface that cannot have the options.
func (o nicOptions) check(nic *driver.Interface) error {
	switch {
	case nic.Tap != nil:
	case nic.VhostUser == nil && nic.HostDevice == nil:
		return invalid("interface %s has no tap device, vhost-user socket or virtual function", nic.ID)
	case o.Bandwidth != nil:
		return invalid("interface %s: the flavor's quota:vif_* can limit only tap devices", nic.ID)
	case nic.VhostUser != nil && o.model(nic) != "virtio":
		return invalid("interface %s: vhost-user needs the model virtio, not %s", nic.ID, o.model(nic))
	}
	return nil
}

func (o nicOptions) model(nic *driver.Interface) string {
	if own := nicModelName(nic.Model); nicModels[own] != "" {
		return own
	}
	return cmp.Or(o.Model, "virtio")
}

func (o nicOptions) device(nic *driver.Interface) libvirtxml.DomainInterface {
	device := libvirtxml.DomainInterface{MAC: &libvirtxml.DomainInterfaceMAC{Address: nic.MAC}}
	if nic.ID != "" {
		device.Alias = &libvirtxml.DomainAlias{Name: AliasPrefix + nic.ID}
	}
	queues := 0
	switch {
	case nic.HostDevice != nil:
		connectFunction(&device, nic.HostDevice)
		return device
	case nic.VhostUser != nil:
		device.Source, queues = vhostUserSource(nic.VhostUser), nic.VhostUser.Queues
	case nic.Tap != nil:
		device.Source = &libvirtxml.DomainInterfaceSource{Ethernet: &libvirtxml.DomainInterfaceSourceEthernet{}}
		device.Target = &libvirtxml.DomainInterfaceTarget{Dev: nic.Tap.Device, Managed: "no"}
		device.Bandwidth, queues = o.Bandwidth, nic.Tap.Queues
	}
	if device.Model = (&libvirtxml.DomainInterfaceModel{Type: o.model(nic)}); device.Model.Type != "virtio" {
		return device
	}
	tuning := libvirtxml.DomainInterfaceDriver{Packed: o.Packed, IOMMU: o.IOMMU}
	if queues > 1 {
		tuning.Queues = uint(queues)
	}
	if tuning != (libvirtxml.DomainInterfaceDriver{}) {
		device.Driver = &tuning
	}
	if nic.MTU > 0 && nic.Tap != nil { // libvirt cannot set that of other kinds
		device.MTU = &libvirtxml.DomainInterfaceMTU{Size: uint(nic.MTU)}
	}
	return device
}

// connectFunction has libvirt bind a virtual function to vfio-pci, and set its MAC address and VLAN in the
// physical function. libvirt restores all three when the guest lets go.
func connectFunction(device *libvirtxml.DomainInterface, function *driver.HostDeviceInterface) {
	device.Managed = "yes"
	device.Source = &libvirtxml.DomainInterfaceSource{Hostdev: &libvirtxml.DomainInterfaceSourceHostdev{
		PCI: &libvirtxml.DomainHostdevSubsysPCISource{Address: parsePCI(function.Address)}}}
	if function.VLAN != 0 {
		device.VLan = &libvirtxml.DomainInterfaceVLan{
			Tags: []libvirtxml.DomainInterfaceVLanTag{{ID: uint(function.VLAN)}}}
	}
}

func vhostUserSource(v *driver.VhostUserInterface) *libvirtxml.DomainInterfaceSource {
	socket := &libvirtxml.DomainChardevSourceUNIX{Path: v.Socket, Mode: "server"}
	if !v.Server { // the guest then outlasts a restart of the switch
		socket.Mode = "client"
		socket.Reconnect = &libvirtxml.DomainChardevSourceReconnect{Enabled: "yes", Timeout: new(uint(1))}
	}
	return &libvirtxml.DomainInterfaceSource{VHostUser: &libvirtxml.DomainInterfaceSourceVHostUser{
		Chardev: &libvirtxml.DomainChardevSource{UNIX: socket}}}
}

func (b *builder) hasInterface(kind driver.InterfaceKind) bool {
	return slices.ContainsFunc(b.Spec.Interfaces, func(nic driver.Interface) bool { return nic.Kind() == kind })
}
