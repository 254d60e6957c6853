package probe

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"uuid"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// guestID is a UUID that no instance gets.
	guestID = "00000000-0000-0000-0000-000000000001"
	// GuestName is the name of the VM that the driver makes.
	GuestName = "kilonova-" + guestID

	switchName = Prefix + "switch"
)

func driverSteps(config Config) (all []step) {
	for generation := 1; generation <= 2; generation++ {
		name := fmt.Sprint("create, snapshot and destroy a guest of generation ", generation)
		all = append(all, step{name, done, func(p *prober) string { return p.runDriver(config, generation) }})
	}
	return all
}

// borrowed is a service that outlasts the driver.
type borrowed struct{ wmi.Service }

func (borrowed) Close() error { return nil }

// runDriver takes a guest through its life, and returns the first failure.
func (p *prober) runDriver(config Config, generation int) string {
	// A switch without ports of its own is private.
	p.must(p.call(switches, "DefineSystem", wmi.Values{"SystemSettings": wmi.Settings{
		Class: "Msvm_VirtualEthernetSwitchSettingData", Values: wmi.Values{"ElementName": switchName},
	}}))
	spec, settings := p.guestSpec(generation), p.configuration(config.Settings)
	p.check(config.WriteConfigDrive(spec.ConfigDrivePath))
	d := hyperv.NewWith(hclog.NewNullLogger(), borrowed{p.service}, p.machine)
	defer d.Close()
	for _, call := range []struct {
		name string
		run  func() error
	}{
		{"configure", func() error { return d.Configure(p.ctx, settings) }},
		{"create", func() error {
			_, err := d.Create(p.ctx, spec)
			return err
		}},
		{"snapshot", func() error {
			return d.Snapshot(p.ctx, &driver.SnapshotRequest{InstanceRef: spec.InstanceRef, Path: p.newFile(),
				Format: "vhdx"})
		}},
		{"destroy", func() error {
			return d.Destroy(p.ctx, &driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true})
		}},
	} {
		if !p.ready() {
			return ""
		}
		if err := call.run(); err != nil {
			return call.name + " failed: " + err.Error()
		}
	}
	return done
}

// configuration returns the operator's settings with the directory of the step, so that the driver sees no
// guest of the agent.
func (p *prober) configuration(given json.RawMessage) *driver.Configuration {
	var settings wmi.Values
	if len(given) > 0 {
		p.check(json.Unmarshal(given, &settings))
	}
	delete(settings, "instances_dir")
	delete(settings, "state_dir")
	raw, err := json.Marshal(with(wmi.Values{"instances_dir": p.dir}, settings))
	p.check(err)
	return &driver.Configuration{Settings: raw, DataDir: p.dir}
}

// guestSpec returns a guest whose image has no operating system.
func (p *prober) guestSpec(generation int) *driver.InstanceSpec {
	const imageSize = 8 << 20
	image := &driver.Image{ID: "probe", Path: filepath.Join(p.dir, "image"), Format: "raw", DiskFormat: "raw",
		VirtualSize: imageSize}
	p.check(os.WriteFile(image.Path, bytes.Repeat([]byte{1}, imageSize), 0o600))
	return &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: guestID, OperationID: uuid.NewV4().String(), Generation: 1},
		Name:        "driver check", MachineType: fmt.Sprint("hyperv-gen", generation), PowerOn: true,
		VCPUs: 1, MemoryMiB: 256, RootGiB: 1, SwapMiB: 8,
		Image: image, ConfigDrivePath: filepath.Join(p.dir, "config-drive"),
		Interfaces: []driver.Interface{{ID: uuid.NewV4().String(), MAC: "fa:16:3e:00:00:01",
			SwitchPort: &driver.SwitchPortInterface{Switch: switchName, VLAN: 7, Filter: defaultGroup()}}},
	}
}

// defaultGroup returns the filter of a port with both kinds of addresses in the default security group,
// with rules for SSH and ping.
func defaultGroup() *driver.PortFilter {
	const icmp, tcp = 1, 6
	prefix := netip.MustParsePrefix
	own4, own6 := prefix("192.0.2.7/32"), prefix("2001:db8:1111:2222:f816:3eff:fe00:1/128")
	return &driver.PortFilter{
		Addresses: []netip.Prefix{own4, own6, prefix("fe80::f816:3eff:fe00:1/128")},
		Rules: []driver.FilterRule{
			{Remote: prefix("0.0.0.0/0")}, {Remote: prefix("::/0")},
			{Ingress: true, Remote: own4}, {Ingress: true, Remote: own6},
			{Ingress: true, Remote: prefix("0.0.0.0/0"), Protocol: tcp, PortMin: 22, PortMax: 22},
			{Ingress: true, Remote: prefix("0.0.0.0/0"), Protocol: icmp},
		},
	}
}
