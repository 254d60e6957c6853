package api_test

import (
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// connected is a cloud whose instances have ports, volumes and shares. It records the calls to
// these services. The volume "other" exists and is not attached.
type connected struct {
	*pretended
	tag       string // of the port and the volume
	root      bool   // the instance boots from its volume
	migrating bool
}

const other = "88888888-2222-4333-8444-555555555555"

func (p *connected) port() compute.Interface {
	return compute.Interface{PortID: thing, NetworkID: thing, Network: "net", MAC: "fa:16:3e:00:00:01", State: "ACTIVE",
		Tag: p.tag, FixedIPs: []compute.FixedIP{
			{SubnetID: thing, Address: "2001:db8::2"},
			{SubnetID: thing, Address: "10.0.0.2", Floating: []string{"192.0.2.1"}}}}
}

func (p *connected) Interfaces(context.Context, policy.Caller, *instances.Instance) ([]compute.Interface, error) {
	return []compute.Interface{p.port()}, nil
}

func (p *connected) AttachInterface(_ context.Context, _ policy.Caller, _ *instances.Instance,
	spec compute.InterfaceSpec) (*compute.Interface, error) {
	p.ask("attach port %q network %q address %q tag %q", spec.PortID, spec.NetworkID, spec.Address, spec.Tag)
	made := p.port()
	return &made, nil
}

func (p *connected) DetachInterface(_ context.Context, _ policy.Caller, _ *instances.Instance, port string) error {
	p.ask("detach port %s", port)
	return nil
}

func (p *connected) AddFixedIP(_ context.Context, _ policy.Caller, _ *instances.Instance, network string) error {
	p.ask("fixed of %s", network)
	return nil
}

func (p *connected) RemoveFixedIP(_ context.Context, _ policy.Caller, _ *instances.Instance, address string) error {
	p.ask("not fixed %s", address)
	return nil
}

func (p *connected) AssociateFloatingIP(_ context.Context, _ policy.Caller, _ *instances.Instance, floating,
	fixed string) error {
	p.ask("%s to %s", floating, fixed)
	return nil
}

func (p *connected) DisassociateFloatingIP(_ context.Context, _ policy.Caller, _ *instances.Instance,
	floating string) error {
	p.ask("%s to nowhere", floating)
	return nil
}

func (p *connected) InstanceSecurityGroups(context.Context, policy.Caller,
	*instances.Instance) ([]compute.SecurityGroup, error) {
	return []compute.SecurityGroup{p.group("z"), p.group("a")}, nil
}

func (p *connected) AddSecurityGroup(_ context.Context, _ policy.Caller, _ *instances.Instance, group string) error {
	p.ask("into %s", group)
	return nil
}

func (p *connected) RemoveSecurityGroup(_ context.Context, _ policy.Caller, _ *instances.Instance, group string) error {
	p.ask("out of %s", group)
	return nil
}

func (p *connected) Volume(_ context.Context, _ policy.Caller, id string) (*compute.Volume, error) {
	if !slices.Contains([]string{thing, other}, id) {
		return nil, httpapi.NotFound("Volume %s could not be found.", id)
	}
	return &compute.Volume{ID: id, Migrating: p.migrating}, nil
}

func (p *connected) Attachments(context.Context, policy.Caller, *instances.Instance) ([]compute.Attachment, error) {
	return []compute.Attachment{{VolumeID: thing, ID: other, DeviceID: other, Device: "/dev/vdb", Tag: p.tag,
		DeleteOnTermination: true, Root: p.root}}, nil
}

func (p *connected) AttachVolume(_ context.Context, _ policy.Caller, _ *instances.Instance,
	spec compute.AttachmentSpec) (*compute.Attachment, error) {
	p.ask("attach volume %s device %q tag %q delete %t", spec.VolumeID, spec.Device, spec.Tag, spec.DeleteOnTermination)
	return &compute.Attachment{VolumeID: spec.VolumeID, Device: "/dev/vdc", Tag: spec.Tag,
		DeleteOnTermination: spec.DeleteOnTermination}, nil
}

func (p *connected) DetachVolume(_ context.Context, _ policy.Caller, _ *instances.Instance, id string) error {
	p.ask("detach volume %s", id)
	return nil
}

func (p *connected) SwapVolume(_ context.Context, _ policy.Caller, _ *instances.Instance, from, to string) error {
	p.ask("swap %s for %s", from, to)
	return nil
}

func (p *connected) SetDeleteOnTermination(_ context.Context, _ policy.Caller, _ *instances.Instance, id string,
	deleteIt bool) error {
	p.ask("delete %s %t", id, deleteIt)
	return nil
}

func (p *connected) CreateAssistedSnapshot(_ context.Context, _ policy.Caller, s compute.AssistedSnapshot) error {
	p.ask("snapshot %+v", s)
	return nil
}

func (p *connected) DeleteAssistedSnapshot(_ context.Context, _ policy.Caller, volume, snapshot string,
	info json.RawMessage) error {
	p.ask("no snapshot %s of %s: %s", snapshot, volume, info)
	return nil
}

func (p *connected) share() compute.Share {
	return compute.Share{ID: thing, MappingID: other, Status: "inactive", Tag: "t", Export: "192.0.2.1:/x"}
}

func (p *connected) Shares(context.Context, policy.Caller, *instances.Instance) ([]compute.Share, error) {
	return []compute.Share{p.share()}, nil
}

func (p *connected) AttachShare(_ context.Context, _ policy.Caller, _ *instances.Instance, id,
	tag string) (*compute.Share, error) {
	p.ask("share %s as %s", id, tag)
	made := p.share()
	return &made, nil
}

func (p *connected) DetachShare(_ context.Context, _ policy.Caller, _ *instances.Instance, id string) error {
	p.ask("no share %s", id)
	return nil
}

// newConnected returns a cloud with the services and the id of a running instance of alice.
func newConnected(t *testing.T) (*cloud, *connected, string) {
	t.Helper()
	p := &connected{pretended: &pretended{}}
	c := newCloudWith(t, apitest.Options{Auth: tableTokens, Others: compute.Services{FloatingIPs: p, Volumes: p,
		Interfaces: p, Attachments: p, Shares: p}})
	core := c.Core
	core.AddHost("host-1")
	c.small()
	return c, p, c.boot("alice", map[string]any{"imageRef": c.cirros().ID})
}

// wasAsked checks the calls to the services since the last check.
func (p *connected) wasAsked(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(p.asked, want) {
		t.Errorf("asked %q, want %q", p.asked, want)
	}
	p.asked = nil
}

// hotplugStates checks that a request is refused with 409 and Nova's message if the instance is
// locked, has a task, or is in a state that is not allowed. A lock does not stop administrators.
func (c *cloud) hotplugStates(id, version, method, path string, body any, verb string, accepted int,
	allowed ...instances.VMState) {
	c.TB.Helper()
	for _, vm := range []instances.VMState{instances.VMActive, instances.VMPaused, instances.VMSuspended,
		instances.VMStopped, instances.VMRescued, instances.VMResized, instances.VMError,
		instances.VMSoftDeleted, instances.VMShelved, instances.VMShelvedOffloaded} {
		c.alter(id, func(i *instances.Instance) { i.VM = vm })
		if slices.Contains(allowed, vm) {
			c.want(accepted, "admin", version, method, path, body)
			continue
		}
		c.says(409, "Cannot '"+verb+"' instance "+id+" while it is in vm_state "+string(vm), "admin", version, method,
			path, body)
	}
	c.alter(id, func(i *instances.Instance) { i.VM, i.Task = instances.VMActive, instances.TaskPausing })
	c.says(409, "Cannot '"+verb+"' instance "+id+" while it is in task_state pausing", "admin", version, method, path,
		body)
	c.alter(id, func(i *instances.Instance) { i.Task, i.Locked = instances.TaskNone, true })
	if verb != "swap_volume" { // which only administrators and services ask for
		c.says(409, "Instance "+id+" is locked", "alice", version, method, path, body)
	}
	c.want(accepted, "admin", version, method, path, body)
	c.alter(id, func(i *instances.Instance) { i.Locked = false })
}
