package fuzz_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The ids of what the neighbours have; the volume other is attached nowhere.
const (
	thing = "99999999-2222-4333-8444-555555555555"
	other = "88888888-2222-4333-8444-555555555555"
)

// neighbours are the network, volume and share services of the cloud. They do nothing, and keep
// what they were asked to do.
type neighbours struct{ asked []string }

type instance = *instances.Instance

func (n *neighbours) do(format string, args ...any) error {
	n.asked = append(n.asked, fmt.Sprintf(format, args...))
	return nil
}

func (n *neighbours) Networks(context.Context, policy.Caller) ([]compute.Network, error) {
	return []compute.Network{{ID: thing, Name: "net"}}, nil
}

func (n *neighbours) Network(_ context.Context, _ policy.Caller, id string) (*compute.Network, error) {
	return &compute.Network{ID: id, Name: "net"}, nil
}

func floatingIP() *compute.FloatingIP {
	return &compute.FloatingIP{ID: thing, Address: "192.0.2.1", Pool: "public", FixedIP: "10.0.0.2",
		InstanceID: fuzzInstance(0)}
}

func (n *neighbours) Pools(context.Context, policy.Caller) ([]string, error) {
	return []string{"public"}, nil
}
func (n *neighbours) FloatingIPs(context.Context, policy.Caller) ([]compute.FloatingIP, error) {
	return []compute.FloatingIP{*floatingIP(), {ID: "x", Address: "192.0.2.2", Pool: "public"}}, nil
}
func (n *neighbours) FloatingIP(context.Context, policy.Caller, string) (*compute.FloatingIP, error) {
	return floatingIP(), nil
}
func (n *neighbours) Allocate(_ context.Context, _ policy.Caller, pool string) (*compute.FloatingIP, error) {
	return floatingIP(), n.do("allocate %q", pool)
}
func (n *neighbours) Release(_ context.Context, _ policy.Caller, id string) error {
	return n.do("release %s", id)
}

func group() *compute.SecurityGroup {
	port := int64(22)
	return &compute.SecurityGroup{ID: thing, Name: "default", Description: "d", ProjectID: aliceProject,
		Rules: []compute.SecurityGroupRule{
			{ID: thing, GroupID: thing, Protocol: "tcp", FromPort: &port, ToPort: &port, CIDR: "0.0.0.0/0"},
			{ID: other, GroupID: thing, SourceID: thing, SourceName: "other", SourceProject: aliceProject}}}
}

func (n *neighbours) SecurityGroups(context.Context, policy.Caller, bool) ([]compute.SecurityGroup, error) {
	return []compute.SecurityGroup{*group()}, nil
}
func (n *neighbours) SecurityGroup(context.Context, policy.Caller, string) (*compute.SecurityGroup, error) {
	return group(), nil
}
func (n *neighbours) CreateSecurityGroup(_ context.Context, _ policy.Caller, name,
	about string) (*compute.SecurityGroup, error) {
	return group(), n.do("create group %s %s", name, about)
}
func (n *neighbours) UpdateSecurityGroup(_ context.Context, _ policy.Caller, id, name,
	about string) (*compute.SecurityGroup, error) {
	return group(), n.do("update group %s %s %s", id, name, about)
}
func (n *neighbours) DeleteSecurityGroup(_ context.Context, _ policy.Caller, id string) error {
	return n.do("delete group %s", id)
}
func (n *neighbours) CreateSecurityGroupRule(_ context.Context, _ policy.Caller,
	r compute.SecurityGroupRule) (*compute.SecurityGroupRule, error) {
	r.ID = thing
	return &r, n.do("create rule %+v", r)
}
func (n *neighbours) DeleteSecurityGroupRule(_ context.Context, _ policy.Caller, id string) error {
	return n.do("delete rule %s", id)
}

func volume() *compute.Volume {
	name := "v"
	return &compute.Volume{ID: thing, Status: "in-use", Zone: "nova", SizeGiB: 3, CreatedAt: someTime, Name: &name,
		Type: "fast", AttachedTo: thing, Device: "/dev/vdb"}
}

func (n *neighbours) Volumes(context.Context, policy.Caller) ([]compute.Volume, error) {
	return []compute.Volume{*volume(), {ID: other, Status: "available", CreatedAt: someTime}}, nil
}
func (n *neighbours) Volume(_ context.Context, _ policy.Caller, id string) (*compute.Volume, error) {
	if !slices.Contains([]string{thing, other}, id) {
		return nil, httpapi.NotFound("Volume %s could not be found.", id)
	}
	v := volume()
	v.ID = id
	return v, nil
}
func (n *neighbours) CreateVolume(_ context.Context, _ policy.Caller, s compute.VolumeSpec) (*compute.Volume, error) {
	v := volume()
	v.Name, v.Description, v.SizeGiB, v.Metadata = s.Name, s.Description, s.SizeGiB, s.Metadata
	return v, n.do("create volume")
}
func (n *neighbours) DeleteVolume(_ context.Context, _ policy.Caller, id string) error {
	return n.do("delete volume %s", id)
}

func snapshot() *compute.Snapshot {
	return &compute.Snapshot{ID: thing, VolumeID: thing, Status: "available", SizeGiB: 3, CreatedAt: someTime}
}

func (n *neighbours) Snapshots(context.Context, policy.Caller) ([]compute.Snapshot, error) {
	return []compute.Snapshot{*snapshot()}, nil
}
func (n *neighbours) Snapshot(context.Context, policy.Caller, string) (*compute.Snapshot, error) {
	return snapshot(), nil
}
func (n *neighbours) DeleteSnapshot(_ context.Context, _ policy.Caller, id string) error {
	return n.do("delete snapshot %s", id)
}
func (n *neighbours) CreateSnapshot(_ context.Context, _ policy.Caller, volume string, _, _ *string,
	force bool) (*compute.Snapshot, error) {
	return snapshot(), n.do("create snapshot of %s %t", volume, force)
}

func port() compute.Interface {
	return compute.Interface{PortID: thing, NetworkID: thing, Network: "net", MAC: "fa:16:3e:00:00:01", State: "ACTIVE",
		FixedIPs: []compute.FixedIP{
			{SubnetID: thing, Address: "2001:db8::2"},
			{SubnetID: thing, Address: "10.0.0.2", Floating: []string{"192.0.2.1"}}}}
}

func (n *neighbours) Interfaces(context.Context, policy.Caller, instance) ([]compute.Interface, error) {
	return []compute.Interface{port()}, nil
}
func (n *neighbours) AttachInterface(_ context.Context, _ policy.Caller, _ instance,
	s compute.InterfaceSpec) (*compute.Interface, error) {
	p := port()
	p.Tag = s.Tag
	return &p, n.do("attach %+v", s)
}
func (n *neighbours) DetachInterface(_ context.Context, _ policy.Caller, _ instance, id string) error {
	return n.do("detach port %s", id)
}
func (n *neighbours) AddFixedIP(_ context.Context, _ policy.Caller, _ instance, network string) error {
	return n.do("fixed of %s", network)
}
func (n *neighbours) RemoveFixedIP(_ context.Context, _ policy.Caller, _ instance, ip string) error {
	return n.do("not fixed %s", ip)
}
func (n *neighbours) AssociateFloatingIP(_ context.Context, _ policy.Caller, _ instance, floating, fixed string) error {
	return n.do("%s to %s", floating, fixed)
}
func (n *neighbours) DisassociateFloatingIP(_ context.Context, _ policy.Caller, _ instance, floating string) error {
	return n.do("%s to nowhere", floating)
}
func (n *neighbours) InstanceSecurityGroups(context.Context, policy.Caller, instance) ([]compute.SecurityGroup, error) {
	return []compute.SecurityGroup{*group()}, nil
}
func (n *neighbours) AddSecurityGroup(_ context.Context, _ policy.Caller, _ instance, group string) error {
	return n.do("into %s", group)
}
func (n *neighbours) RemoveSecurityGroup(_ context.Context, _ policy.Caller, _ instance, group string) error {
	return n.do("out of %s", group)
}

func (n *neighbours) Attachments(context.Context, policy.Caller, instance) ([]compute.Attachment, error) {
	return []compute.Attachment{{VolumeID: thing, ID: other, DeviceID: other, Device: "/dev/vdb",
		DeleteOnTermination: true}}, nil
}
func (n *neighbours) AttachVolume(_ context.Context, _ policy.Caller, _ instance,
	s compute.AttachmentSpec) (*compute.Attachment, error) {
	return &compute.Attachment{VolumeID: s.VolumeID, Device: "/dev/vdc", Tag: s.Tag,
		DeleteOnTermination: s.DeleteOnTermination}, n.do("attach %+v", s)
}
func (n *neighbours) DetachVolume(_ context.Context, _ policy.Caller, _ instance, id string) error {
	return n.do("detach volume %s", id)
}
func (n *neighbours) SwapVolume(_ context.Context, _ policy.Caller, _ instance, from, to string) error {
	return n.do("swap %s for %s", from, to)
}
func (n *neighbours) SetDeleteOnTermination(_ context.Context, _ policy.Caller, _ instance, id string,
	deleteIt bool) error {
	return n.do("delete %s %t", id, deleteIt)
}
func (n *neighbours) CreateAssistedSnapshot(_ context.Context, _ policy.Caller, s compute.AssistedSnapshot) error {
	return n.do("snapshot %+v", s)
}
func (n *neighbours) DeleteAssistedSnapshot(_ context.Context, _ policy.Caller, volume, snapshot string,
	info json.RawMessage) error {
	return n.do("no snapshot %s of %s: %s", snapshot, volume, info)
}

func share() *compute.Share {
	return &compute.Share{ID: thing, MappingID: other, Status: "inactive", Tag: "t", Export: "192.0.2.1:/x"}
}

func (n *neighbours) Shares(context.Context, policy.Caller, instance) ([]compute.Share, error) {
	return []compute.Share{*share()}, nil
}
func (n *neighbours) AttachShare(_ context.Context, _ policy.Caller, _ instance, id,
	tag string) (*compute.Share, error) {
	return share(), n.do("share %s as %s", id, tag)
}
func (n *neighbours) DetachShare(_ context.Context, _ policy.Caller, _ instance, id string) error {
	return n.do("no share %s", id)
}
