package hyperv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxInterfaces is the limit since Windows Server 2019.
const maxInterfaces = 64

var errTooManyInterfaces = invalid("a guest on Hyper-V has at most %d network interfaces", maxInterfaces)

// Classes of a switch, and of the features of its ports.
const (
	switchClass   = "Msvm_VirtualEthernetSwitch"
	vlanClass     = "Msvm_EthernetSwitchPortVlanSettingData"
	securityClass = "Msvm_EthernetSwitchPortSecuritySettingData"
)

// Values of a connection's EnabledState.
const (
	portUp   = uint16(2)
	portDown = uint16(3)
)

// nic is a network adapter, or its connection to a switch. Both have the id of the interface as their name.
type nic struct {
	setting
	ElementName  string
	Parent       wmi.Path
	HostResource []wmi.Path
}

type virtualSwitch struct {
	Path        wmi.Path `wmi:"path"`
	ElementName string
}

// findSwitch returns the one switch that has a name.
func (h *host) findSwitch(ctx context.Context, name string) (wmi.Path, error) {
	found, err := list[virtualSwitch](ctx, h, switchClass, equal("ElementName", name))
	if err == nil && len(found) == 0 {
		_, err = first(list[object](ctx, h, systemService))
	}
	if err != nil {
		return "", err
	}
	if len(found) != 1 {
		return "", conflict("this host has %d virtual switches named %q (want one; see Get-VMSwitch and "+
			"bridge_mappings)", len(found), name)
	}
	return found[0].Path, nil
}

func attachedInterface(i *driver.Interface) *driver.AttachedDevice {
	return &driver.AttachedDevice{ID: i.ID, Name: i.ID, Bus: "vmbus"}
}

func (r *record) interfaceIndex(id string) int {
	return slices.IndexFunc(r.Interfaces, func(i driver.Interface) bool { return i.ID == id })
}

// defineInterfaces gives the virtual machine the interfaces of the record, and no others.
func (g *guest) defineInterfaces(ctx context.Context) error {
	adapters, err := g.removeAdapters(ctx, func(id string) bool { return g.record.interfaceIndex(id) < 0 })
	for i := 0; i < len(g.record.Interfaces) && err == nil; i++ {
		err = g.plug(ctx, adapters, &g.record.Interfaces[i])
	}
	return err
}

// removeAdapters removes the adapters that match selects, with their connections, and returns the others.
func (g *guest) removeAdapters(ctx context.Context, match func(id string) bool) (kept []nic, _ error) {
	all, err := devices[nic](ctx, g, adapter.class)
	for i := 0; i < len(all) && err == nil; i++ {
		if match(all[i].ElementName) {
			err = g.removeDevice(ctx, all[i].Path)
		} else {
			kept = append(kept, all[i])
		}
	}
	return kept, err
}

// plug completes one interface. A new port stays down until it has its VLAN and its filter.
func (g *guest) plug(ctx context.Context, adapters []nic, i *driver.Interface) error {
	to, err := g.findSwitch(ctx, i.SwitchPort.Switch)
	if err != nil {
		return err
	}
	mac, _ := net.ParseMAC(i.MAC) // the SDK has checked it
	values := wmi.Values{"ElementName": i.ID, "Address": fmt.Sprintf("%X", []byte(mac)), "StaticMacAddress": true}
	var path wmi.Path
	if at := slices.IndexFunc(adapters, func(a nic) bool { return a.ElementName == i.ID }); at >= 0 {
		path, err = adapters[at].Path, g.set(ctx, &adapters[at].setting, values)
	} else {
		values["VirtualSystemIdentifiers"] = busID()
		path, err = g.add(ctx, adapter, values)
	}
	if err != nil {
		return err
	}
	port, err := g.portOf(ctx, path)
	if err == nil && port == nil {
		if _, err = g.add(ctx, connection, wmi.Values{"ElementName": i.ID, "Parent": path,
			"HostResource": []wmi.Path{to}, "EnabledState": portDown}); err == nil {
			port, err = g.portOf(ctx, path)
		}
	}
	if err != nil || port == nil {
		return cmp.Or(err, errGone)
	}
	if !slices.ContainsFunc(port.HostResource, to.Is) {
		if err := g.set(ctx, &port.setting, wmi.Values{"HostResource": []wmi.Path{to}}); err != nil {
			return err
		}
	}
	return g.definePort(ctx, port, i)
}

// definePort gives a port its features and its state.
func (g *guest) definePort(ctx context.Context, port *nic, i *driver.Interface) error {
	if i.SwitchPort.Down {
		if err := g.set(ctx, &port.setting, wmi.Values{"EnabledState": portDown}); err != nil {
			return err
		}
	}
	err := retry(ctx, isLostFeature, func() error { return g.defineFeatures(ctx, port, i) })
	if err != nil || i.SwitchPort.Down {
		return err
	}
	return g.set(ctx, &port.setting, wmi.Values{"EnabledState": portUp})
}

// portOf returns the connection of an adapter, or nil.
func (g *guest) portOf(ctx context.Context, adapter wmi.Path) (*nic, error) {
	ports, err := devices[nic](ctx, g, connection.class)
	if i := slices.IndexFunc(ports, func(p nic) bool { return p.Parent.Is(adapter) }); i >= 0 {
		return &ports[i], nil
	}
	return nil, err
}

func features[T any](ctx context.Context, g *guest, port *nic, class string) ([]T, error) {
	return list[T](ctx, g.host, class, begins("InstanceID", port.InstanceID))
}

// lostFeature wraps the error for a feature that Hyper-V may lack after a call that adds it. The
// repetition begins by reading what the port has.
type lostFeature struct{ error }

func (l lostFeature) Unwrap() error { return l.error }

func isLostFeature(err error) bool {
	_, lost := errors.AsType[lostFeature](err)
	return lost
}

// addFeatures adds features of one class, and reads them back. had is how many of that class the port has.
func (g *guest) addFeatures(ctx context.Context, port *nic, had int, all ...wmi.Settings) error {
	if len(all) == 0 {
		return nil
	}
	_, err := g.askOnce(ctx, systemService, "AddFeatureSettings",
		wmi.Values{"AffectedConfiguration": port.Path, "FeatureSettings": all})
	if isTransient(err) {
		return lostFeature{err}
	}
	if err != nil {
		return err
	}
	found, err := features[object](ctx, g, port, all[0].Class)
	if err == nil && len(found) < had+len(all) {
		return lostFeature{unavailable("port %s lacks the %s that Hyper-V has reported as added", port.ElementName,
			all[0].Class)}
	}
	return err
}

func (g *guest) removeFeatures(ctx context.Context, all ...wmi.Path) error {
	if len(all) == 0 {
		return nil
	}
	return g.do(ctx, systemService, "RemoveFeatureSettings", wmi.Values{"FeatureSettings": all})
}

// defineVLAN gives a port its VLAN, or none for 0. A change leaves the port down, because without a VLAN
// it is on the untagged network of the switch.
func (g *guest) defineVLAN(ctx context.Context, port *nic, vlan int) error {
	const access = uint32(1)
	tag := wmi.Values{"OperationMode": access, "AccessVlanId": uint16(vlan)}
	old, err := features[setting](ctx, g, port, vlanClass)
	if err != nil {
		return err
	}
	if (len(old) == 0 && vlan == 0) || (len(old) > 0 && old[0].has(tag)) {
		return nil
	}
	err = g.set(ctx, &port.setting, wmi.Values{"EnabledState": portDown})
	if err == nil && len(old) > 0 { // Hyper-V cannot modify it
		err = g.removeFeatures(ctx, old[0].Path)
	}
	if err != nil || vlan == 0 {
		return err
	}
	return g.addFeatures(ctx, port, 0, wmi.Settings{Class: vlanClass, Values: tag})
}

// defineFeatures gives a port its VLAN, its guards and its ACLs.
func (g *guest) defineFeatures(ctx context.Context, port *nic, i *driver.Interface) error {
	if err := g.defineVLAN(ctx, port, i.SwitchPort.VLAN); err != nil {
		return err
	}
	guarded := i.SwitchPort.Filter != nil
	guards := wmi.Values{"AllowMacSpoofing": !guarded, "EnableDhcpGuard": guarded, "EnableRouterGuard": guarded}
	old, err := features[setting](ctx, g, port, securityClass)
	switch {
	case err != nil:
	case len(old) == 0:
		err = g.addFeatures(ctx, port, 0, wmi.Settings{Class: securityClass, Values: guards})
	case !old[0].has(guards):
		err = g.do(ctx, systemService, "ModifyFeatureSettings",
			wmi.Values{"FeatureSettings": []wmi.Settings{old[0].changed(guards)}})
	}
	if err != nil {
		return err
	}
	return g.defineACLs(ctx, port, i)
}

// plugsNow returns ErrConflict unless the guest can get or lose an interface in its present state.
func (g *guest) plugsNow() error {
	if g.record.Hardware.Generation == 1 && g.isOff() != nil {
		return notSupported("a virtual machine of generation 1 gets and loses interfaces only while it is off; stop " +
			"the instance first")
	}
	return g.takesDevices()
}

// AttachInterface implements driver.Driver.
func (d *Driver) AttachInterface(ctx context.Context, req *driver.InterfaceRequest) (*driver.AttachedDevice, error) {
	if err := d.with(ctx, req.InstanceRef, method{name: "attach-interface"}, func(g *guest) error {
		if g.record.interfaceIndex(req.Interface.ID) < 0 {
			if len(g.record.Interfaces) == maxInterfaces {
				return errTooManyInterfaces
			}
			_, err := g.findSwitch(ctx, req.Interface.SwitchPort.Switch)
			if err := cmp.Or(g.plugsNow(), err); err != nil {
				return err
			}
		}
		if err := g.putInterface(req.Interface); err != nil {
			return err
		}
		adapters, err := devices[nic](ctx, g, adapter.class)
		if err != nil {
			return err
		}
		return g.plug(ctx, adapters, &req.Interface)
	}); err != nil {
		return nil, err
	}
	return attachedInterface(&req.Interface), nil
}

// putInterface adds an interface to the record, or replaces it.
func (g *guest) putInterface(i driver.Interface) error {
	at := g.record.interfaceIndex(i.ID)
	if at >= 0 && reflect.DeepEqual(g.record.Interfaces[at], i) {
		return nil
	}
	return g.update(func(r *record) {
		if at >= 0 {
			r.Interfaces[at] = i
		} else {
			r.Interfaces = append(r.Interfaces, i)
		}
	})
}

// withFilterOf returns i with the state and filter of an update.
func withFilterOf(i, update driver.Interface) driver.Interface {
	i.SwitchPort = new(*i.SwitchPort)
	i.SwitchPort.Down, i.SwitchPort.Filter = update.SwitchPort.Down, update.SwitchPort.Filter
	return i
}

// UpdateInterface implements driver.InterfaceUpdater. It waits neither for a snapshot nor for a migration.
func (d *Driver) UpdateInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	m := method{name: "update-interface", joins: true, between: true}
	return d.with(ctx, req.InstanceRef, m, func(g *guest) error {
		at := g.record.interfaceIndex(req.Interface.ID)
		if at < 0 {
			return driver.Errorf(driver.KindNotFound, "instance %s has no interface %s", g.id, req.Interface.ID)
		}
		i := withFilterOf(g.record.Interfaces[at], req.Interface)
		unsaved := g.putInterface(i) // a full disk must not keep a port open
		ports, err := devices[nic](ctx, g, connection.class)
		for _, port := range ports {
			if port.ElementName == i.ID {
				return cmp.Or(g.definePort(ctx, &port, &i), unsaved)
			}
		}
		// The call that completes the interface reads the record. A service that restarts lists no ports.
		return cmp.Or(err, unsaved, g.refresh(ctx, g.vm))
	})
}

// DetachInterface implements driver.Driver.
func (d *Driver) DetachInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	id := req.Interface.ID
	return d.with(ctx, req.InstanceRef, method{name: "detach-interface"}, func(g *guest) error {
		at := g.record.interfaceIndex(id)
		if at < 0 {
			return nil
		}
		if err := g.plugsNow(); err != nil {
			return err
		}
		if _, err := g.removeAdapters(ctx, func(name string) bool { return strings.EqualFold(name, id) }); err != nil {
			return err
		}
		if err := g.refresh(ctx, g.vm); err != nil { // a service that is restarting lists no adapters
			return err
		}
		return g.update(func(r *record) { r.Interfaces = slices.Delete(r.Interfaces, at, at+1) })
	})
}
