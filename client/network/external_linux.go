package network

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Plug makes the tap device of an external port, and connects it as the type of the port requires.
func (a *Agent) Plug(ctx context.Context, p *ExternalPort) error {
	if err := p.check(); err != nil {
		return err
	}
	if p.VIF.Type == networks.VIFVhostUser {
		return p.plugVhostUser(ctx)
	}
	host, err := openSpace(a.cfg.Namespace)
	if err != nil {
		return err
	}
	defer host.close()
	name := networks.DeviceName(p.PortID)
	var l netlink.Link
	find := func() error {
		var err error
		if l, err = host.LinkByName(name); err != nil {
			return err
		}
		return host.LinkSetAlias(l, externalAlias+string(p.InstanceID))
	}
	create := func() error { return makeTap(name, &a.cfg, p.Multiqueue, find) }
	if err = find(); isNoLink(err) {
		err = host.inside(create)
	} else if err == nil && isMultiqueue(l) != p.Multiqueue { // see TapMode
		if err = host.unplug(ctx, l); err == nil {
			err = host.inside(create)
		}
	}
	if err != nil {
		return err
	}
	if p.MTU != 0 {
		if err := host.LinkSetMTU(l, p.MTU); err != nil {
			return err
		}
	}
	switch p.VIF.Type {
	case vifBridge:
		err = host.joinBridge(l, p.VIF.Bridge)
	case vifOVS:
		err = ovs(ctx, p.addToOVS(name)...)
	}
	return errors.Join(err, host.LinkSetUp(l))
}

func isNoLink(err error) bool {
	var missing netlink.LinkNotFoundError
	return errors.As(err, &missing)
}

// joinBridge joins a device to a bridge, which it makes if Neutron's agent has not done so yet.
func (s *space) joinBridge(l netlink.Link, name string) error {
	bridge, err := s.LinkByName(name)
	if isNoLink(err) {
		made := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}}
		if err := s.LinkAdd(made); err != nil {
			return fmt.Errorf("make bridge %s: %w", name, err)
		}
		bridge, err = s.LinkByName(name)
	}
	if err != nil {
		return err
	}
	return errors.Join(s.LinkSetUp(bridge), s.LinkSetMaster(l, bridge))
}

// plugVhostUser adds the port to Open vSwitch. Other switches make their end of the socket themselves.
func (p *ExternalPort) plugVhostUser(ctx context.Context) error {
	if !p.VIF.PlugOVS {
		return nil
	}
	kind := []string{"type=dpdkvhostuser"} // Open vSwitch names the socket after the port
	if p.VIF.Server {
		kind = []string{"type=dpdkvhostuserclient", "options:vhost-server-path=" + strconv.Quote(p.VIF.Socket)}
	}
	return ovs(ctx, append(p.addToOVS(path.Base(p.VIF.Socket)), kind...)...)
}

// addToOVS returns the arguments of ovs-vsctl that add the device to a bridge. Neutron's agent
// finds the port by iface-id.
func (p *ExternalPort) addToOVS(device string) []string {
	args := []string{"--may-exist", "add-port", p.VIF.Bridge, device, "--", "set", "Interface", device,
		"external-ids:iface-id=" + string(p.PortID), "external-ids:iface-status=active",
		"external-ids:attached-mac=" + strconv.Quote(p.MAC), "external-ids:vm-uuid=" + string(p.InstanceID)}
	if p.MTU != 0 {
		args = append(args, "mtu_request="+strconv.Itoa(p.MTU))
	}
	return args
}

func ovs(ctx context.Context, args ...string) error {
	_, err := askOVS(ctx, args...)
	return err
}

// askOVS runs ovs-vsctl, which waits at most 30 s for Open vSwitch, and returns its output.
func askOVS(ctx context.Context, args ...string) (string, error) {
	var text bytes.Buffer
	cmd := exec.CommandContext(ctx, "ovs-vsctl", append([]string{"--timeout=30", "--bare", "--"}, args...)...)
	cmd.Stderr = &text
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("ovs-vsctl %s: %w: %s", args[1], err, bytes.TrimSpace(text.Bytes()))
	}
	return string(output), nil
}

// Unplug removes the device of an external port. It succeeds if there is none.
func (a *Agent) Unplug(ctx context.Context, p *ExternalPort) error {
	if p.VIF.PlugOVS {
		return ovs(ctx, "--if-exists", "del-port", path.Base(p.VIF.Socket))
	}
	host, err := openSpace(a.cfg.Namespace)
	if err != nil {
		return err
	}
	defer host.close()
	l, err := host.LinkByName(networks.DeviceName(p.PortID))
	if isNoLink(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return host.unplug(ctx, l)
}

// UnplugAll removes the devices of all external ports of an instance.
func (a *Agent) UnplugAll(ctx context.Context, id structs.InstanceID) error {
	host, err := openSpace(a.cfg.Namespace)
	if err != nil {
		return err
	}
	defer host.close()
	links, err := host.links()
	if err != nil {
		return err
	}
	errs := []error{unplugVhostUser(ctx, id)}
	for _, l := range links {
		if l.Attrs().Alias == externalAlias+string(id) {
			errs = append(errs, host.unplug(ctx, l))
		}
	}
	return errors.Join(errs...)
}

// unplugVhostUser removes the vhost-user ports of an instance, if Open vSwitch runs. They have no device.
func unplugVhostUser(ctx context.Context, id structs.InstanceID) error {
	if _, err := os.Stat(path.Join(cmp.Or(os.Getenv("OVS_RUNDIR"), "/run/openvswitch"), "db.sock")); err != nil {
		return nil
	}
	names, err := askOVS(ctx, "--columns=name", "find", "Interface", "external-ids:vm-uuid="+string(id), `type!=""`)
	for name := range strings.FieldsSeq(names) {
		err = errors.Join(err, ovs(ctx, "--if-exists", "del-port", name))
	}
	return err
}

// ovsDevice is the master of all devices in bridges of Open vSwitch.
const ovsDevice = "ovs-system"

func (s *space) unplug(ctx context.Context, l netlink.Link) error {
	name := l.Attrs().Name
	if i := l.Attrs().MasterIndex; i != 0 {
		if master, err := s.LinkByIndex(i); err == nil && master.Attrs().Name == ovsDevice {
			if err := ovs(ctx, "--if-exists", "del-port", name); err != nil {
				return err
			}
		}
	}
	if err := s.LinkDel(l); err != nil && !isGone(err) {
		return fmt.Errorf("remove device %s: %w", name, err)
	}
	return nil
}
