package compute

import (
	"context"
	"encoding/json"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The interfaces below connect instances to the other services. Service has checked that the caller
// may see the instance, and that its lock and state allow the change.

// FixedIP is an address of a port.
type FixedIP struct {
	SubnetID, Address string
	Floating          []string // floating addresses associated with it
}

// Interface is a port of an instance.
type Interface struct {
	PortID, NetworkID string
	Network           string // the network's name
	MAC               string
	State             string // of the network service, such as ACTIVE or DOWN
	Tag               string // or ""
	FixedIPs          []FixedIP
}

// InterfaceSpec describes an interface to attach: a port, a network or neither.
type InterfaceSpec struct{ PortID, NetworkID, Address, Tag string }

// Interfaces connects instances to networks. AttachInterface returns KindNotFound for an unknown
// port or network, KindConflict for a port or address in use, and KindInvalid if the project does
// not have exactly one network to choose.
type Interfaces interface {
	Interfaces(ctx context.Context, caller policy.Caller, ins *instances.Instance) ([]Interface, error)
	AttachInterface(ctx context.Context, caller policy.Caller, ins *instances.Instance,
		spec InterfaceSpec) (*Interface, error)
	DetachInterface(ctx context.Context, caller policy.Caller, ins *instances.Instance, portID string) error
	AddFixedIP(ctx context.Context, caller policy.Caller, ins *instances.Instance, networkID string) error
	RemoveFixedIP(ctx context.Context, caller policy.Caller, ins *instances.Instance, address string) error
	// AssociateFloatingIP associates a floating address with a fixed one of the instance. It
	// returns KindNotFound if the caller has no such floating address.
	AssociateFloatingIP(ctx context.Context, caller policy.Caller, ins *instances.Instance, floating,
		fixed string) error
	DisassociateFloatingIP(ctx context.Context, caller policy.Caller, ins *instances.Instance, floating string) error
	// InstanceSecurityGroups returns the groups of the instance's ports. The other two take a
	// group's name or id. They return KindNotFound if there is no such group or the instance has no
	// port, and KindConflict if several groups have the name.
	InstanceSecurityGroups(ctx context.Context, caller policy.Caller, ins *instances.Instance) ([]SecurityGroup, error)
	AddSecurityGroup(ctx context.Context, caller policy.Caller, ins *instances.Instance, group string) error
	RemoveSecurityGroup(ctx context.Context, caller policy.Caller, ins *instances.Instance, group string) error
}

// Attachment is a volume that is attached to an instance.
type Attachment struct {
	VolumeID, ID        string // ID is the attachment's in the volume service
	DeviceID            string // of the block device in this cluster
	Device, Tag         string // or ""
	DeleteOnTermination bool
	Root                bool // the instance boots from it
	External            bool // the volume is in an external service, which may have lost it
}

// AttachmentSpec describes a volume to attach.
type AttachmentSpec struct {
	VolumeID, Device, Tag string
	DeleteOnTermination   bool
	Multiattach           bool // the client knows volumes with several attachments
	// AwaitHost waits for a refusal that only a Hyper-V host can give. Duties and batches must not wait.
	AwaitHost bool
}

// AssistedSnapshot is a snapshot that the hypervisor makes for the volume service, of a volume in a
// file.
type AssistedSnapshot struct{ VolumeID, SnapshotID, ID, Type, NewFile string }

// Attachments connects instances to volumes. A volume that the caller may not see, or that no
// instance has, is KindNotFound.
type Attachments interface {
	Attachments(ctx context.Context, caller policy.Caller, ins *instances.Instance) ([]Attachment, error)
	AttachVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance,
		spec AttachmentSpec) (*Attachment, error)
	DetachVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance, volumeID string) error
	SwapVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance, oldID, newID string) error
	SetDeleteOnTermination(ctx context.Context, caller policy.Caller, ins *instances.Instance, volumeID string,
		deleteOnTermination bool) error
	CreateAssistedSnapshot(ctx context.Context, caller policy.Caller, snapshot AssistedSnapshot) error
	// DeleteAssistedSnapshot passes on the snapshot information of the volume service, a JSON
	// object.
	DeleteAssistedSnapshot(ctx context.Context, caller policy.Caller, volumeID, snapshotID string,
		info json.RawMessage) error
}

// Share is a shared file system that is mounted for an instance. Its statuses are Nova's:
// attaching, inactive, active and others.
type Share struct{ ID, MappingID, Status, Tag, Export string }

// Shares mounts shared file systems for instances. It returns KindNotFound for an unknown share and
// KindConflict for one that the instance has already.
type Shares interface {
	Shares(ctx context.Context, caller policy.Caller, ins *instances.Instance) ([]Share, error)
	AttachShare(ctx context.Context, caller policy.Caller, ins *instances.Instance, id, tag string) (*Share, error)
	DetachShare(ctx context.Context, caller policy.Caller, ins *instances.Instance, id string) error
}

// NoAttachment is the error for a volume that no instance has.
func NoAttachment(volumeID string) error {
	return notFound("No volume Block Device Mapping with id %s.", volumeID)
}

// NoPort is the error for a port that does not exist or that the caller may not see.
func NoPort(id string) error { return notFound("Port id %s could not be found.", id) }

// NoShare is the error for a share that does not exist, or that the instance does not have.
func NoShare(id string) error { return notFound("Share %s could not be found.", id) }

// ErrNoNetworks is in the chain of errors about networks of new instances in a cloud without a
// network service.
var ErrNoNetworks = invalid("This cloud has no network service, and instances are made without networks")

func (absentService) Connect(_ context.Context, _ policy.Caller, _ NetworkChoice, requests []NetworkRequest,
	groups []string, _ int64) (*ConnectedCreate, error) {
	for _, name := range groups {
		if name != "" && name != networks.DefaultGroupName {
			return nil, invalid("Security group %s not found.", name)
		}
	}
	if len(requests) == 0 {
		return nil, nil
	}
	if id := requests[0].PortID; id != "" {
		return nil, structs.Errorf(structs.KindInvalid, "Port id %s could not be found. %w", id, ErrNoNetworks)
	}
	return nil, structs.Errorf(structs.KindInvalid, "Network %s could not be found. %w", requests[0].NetworkID,
		ErrNoNetworks)
}

func (absentService) Interfaces(context.Context, policy.Caller, *instances.Instance) ([]Interface, error) {
	return nil, nil
}

func (absentService) AttachInterface(ctx context.Context, caller policy.Caller, _ *instances.Instance,
	spec InterfaceSpec) (*Interface, error) {
	switch {
	case spec.PortID != "":
		return nil, NoPort(spec.PortID)
	case spec.NetworkID != "":
		return nil, notFound("Network %s could not be found.", spec.NetworkID)
	}
	return nil, invalid("No specific network was requested and none are available for project '%s'. There is no "+
		"Network service in this cloud.", caller.ProjectID)
}

func (absentService) DetachInterface(_ context.Context, _ policy.Caller, _ *instances.Instance, portID string) error {
	return NoPort(portID)
}

func (absentService) AddFixedIP(_ context.Context, _ policy.Caller, ins *instances.Instance, _ string) error {
	return notFound("Network could not be found for instance %s.", ins.ID)
}

func (absentService) RemoveFixedIP(_ context.Context, _ policy.Caller, ins *instances.Instance, address string) error {
	return invalid("Instance %s does not have fixed IP '%s'.", ins.ID, address)
}

func (absentService) AssociateFloatingIP(context.Context, policy.Caller, *instances.Instance, string, string) error {
	return notFound("floating IP not found")
}

func (absentService) DisassociateFloatingIP(context.Context, policy.Caller, *instances.Instance, string) error {
	return notFound("floating IP not found")
}

func (absentService) InstanceSecurityGroups(context.Context, policy.Caller,
	*instances.Instance) ([]SecurityGroup, error) {
	return nil, nil
}

func (absentService) AddSecurityGroup(ctx context.Context, caller policy.Caller, _ *instances.Instance,
	group string) error {
	return noGroupNamed(caller, group)
}

func (absentService) RemoveSecurityGroup(ctx context.Context, caller policy.Caller, _ *instances.Instance,
	group string) error {
	return noGroupNamed(caller, group)
}

func noGroupNamed(caller policy.Caller, group string) error {
	return notFound("Security group %s is not found for project %s", group, caller.ProjectID)
}

func (absentService) Attachments(context.Context, policy.Caller, *instances.Instance) ([]Attachment, error) {
	return nil, nil
}

func (absentService) AttachVolume(_ context.Context, _ policy.Caller, _ *instances.Instance,
	spec AttachmentSpec) (*Attachment, error) {
	return nil, noVolume(spec.VolumeID)
}

func (absentService) DetachVolume(_ context.Context, _ policy.Caller, _ *instances.Instance, id string) error {
	return noVolume(id)
}

func (absentService) SwapVolume(_ context.Context, _ policy.Caller, _ *instances.Instance, oldID, _ string) error {
	return noVolume(oldID)
}

func (absentService) SetDeleteOnTermination(_ context.Context, _ policy.Caller, _ *instances.Instance, id string,
	_ bool) error {
	return NoAttachment(id)
}

func (absentService) CreateAssistedSnapshot(_ context.Context, _ policy.Caller, snapshot AssistedSnapshot) error {
	return NoAttachment(snapshot.VolumeID)
}

func (absentService) DeleteAssistedSnapshot(_ context.Context, _ policy.Caller, volumeID, _ string,
	_ json.RawMessage) error {
	return NoAttachment(volumeID)
}

func (absentService) Shares(context.Context, policy.Caller, *instances.Instance) ([]Share, error) {
	return nil, nil
}

func (absentService) AttachShare(_ context.Context, _ policy.Caller, _ *instances.Instance, id,
	_ string) (*Share, error) {
	return nil, NoShare(id)
}

func (absentService) DetachShare(_ context.Context, _ policy.Caller, _ *instances.Instance, id string) error {
	return NoShare(id)
}
