package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Services are the other services of a cloud. They authorize the caller: an object that the caller
// may not see is KindNotFound. A nil service does not exist: its lists are empty, and it creates
// nothing.
type Services struct {
	Connector      Connector
	Networks       Networks
	FloatingIPs    FloatingIPs
	SecurityGroups SecurityGroups
	Volumes        Volumes
	Snapshots      Snapshots
	Interfaces     Interfaces
	Attachments    Attachments
	Disks          Disks
	Shares         Shares
	PortEvents     PortEvents
}

// PortEvents receives what an external Network service reports about ports.
type PortEvents interface {
	// PortChanged returns at once.
	PortChanged(id structs.InstanceID)
}

// Network is a network that an instance can be connected to.
type Network struct {
	ID, Name  string
	ProjectID structs.ProjectID // set in lists
}

// Networks lists networks and finds one by its id.
type Networks interface {
	Networks(ctx context.Context, caller policy.Caller) ([]Network, error)
	Network(ctx context.Context, caller policy.Caller, id string) (*Network, error)
}

// FloatingIP is an address of an external network that a project has allocated.
type FloatingIP struct {
	ID, Address string
	Pool        string             // name of the external network, or its id if it has no name
	FixedIP     string             // that it is associated with, or ""
	InstanceID  structs.InstanceID // that has the fixed address, or ""
}

// FloatingIPs manages the floating addresses of the caller's project. Allocate takes an address
// from a pool, or from the default pool for "". It returns KindQuota if the project has too many,
// and KindNotFound if the pool does not exist or is empty. Release also disassociates the address.
type FloatingIPs interface {
	Pools(ctx context.Context, caller policy.Caller) ([]string, error)
	FloatingIPs(ctx context.Context, caller policy.Caller) ([]FloatingIP, error)
	FloatingIP(ctx context.Context, caller policy.Caller, id string) (*FloatingIP, error)
	Allocate(ctx context.Context, caller policy.Caller, pool string) (*FloatingIP, error)
	Release(ctx context.Context, caller policy.Caller, id string) error
}

// SecurityGroup is a named set of rules.
type SecurityGroup struct {
	ID, Name, Description string
	ProjectID             structs.ProjectID
	Rules                 []SecurityGroupRule // for incoming traffic
}

// SecurityGroupRule allows incoming traffic from a CIDR or from the members of another group.
type SecurityGroupRule struct {
	ID, GroupID      string
	Protocol         string // tcp, udp, icmp; "" is any
	FromPort, ToPort *int64 // type and code for ICMP; nil is any
	CIDR             string
	SourceID         string // the other group, or ""
	SourceName       string
	SourceProject    structs.ProjectID
}

// SecurityGroups manages the caller's groups. With all, an administrator lists those of every
// project.
type SecurityGroups interface {
	SecurityGroups(ctx context.Context, caller policy.Caller, all bool) ([]SecurityGroup, error)
	SecurityGroup(ctx context.Context, caller policy.Caller, id string) (*SecurityGroup, error)
	CreateSecurityGroup(ctx context.Context, caller policy.Caller, name, description string) (*SecurityGroup, error)
	UpdateSecurityGroup(ctx context.Context, caller policy.Caller, id, name, description string) (*SecurityGroup, error)
	DeleteSecurityGroup(ctx context.Context, caller policy.Caller, id string) error
	CreateSecurityGroupRule(ctx context.Context, caller policy.Caller,
		rule SecurityGroupRule) (*SecurityGroupRule, error)
	DeleteSecurityGroupRule(ctx context.Context, caller policy.Caller, id string) error
}

// Volume is a volume, with the times and statuses of the volume service.
type Volume struct {
	ID, Status, Zone  string
	SizeGiB           int64
	CreatedAt         structs.Time
	Name, Description *string // may be nil
	Type              string  // name, or ""
	SnapshotID        string  // that it was created from, or ""
	Metadata          map[string]string
	AttachedTo        structs.InstanceID // "" if it is not attached; the first of several
	Device            string             // in that instance
	Multiattach       bool
	Migrating         bool // to another backend, which is the only reason to swap it
}

// VolumeSpec describes a volume to create.
type VolumeSpec struct {
	SizeGiB           int64
	Name, Description *string
	Type, Zone        string
	SnapshotID        string
	Metadata          map[string]string
}

// Volumes manages the caller's volumes.
type Volumes interface {
	Volumes(ctx context.Context, caller policy.Caller) ([]Volume, error)
	Volume(ctx context.Context, caller policy.Caller, id string) (*Volume, error)
	CreateVolume(ctx context.Context, caller policy.Caller, spec VolumeSpec) (*Volume, error)
	DeleteVolume(ctx context.Context, caller policy.Caller, id string) error
}

// Snapshot is a snapshot of a volume.
type Snapshot struct {
	ID, VolumeID, Status string
	SizeGiB              int64
	CreatedAt            structs.Time
	Name, Description    *string
}

// Snapshots manages the caller's snapshots of volumes. force allows a snapshot of a volume in use.
type Snapshots interface {
	Snapshots(ctx context.Context, caller policy.Caller) ([]Snapshot, error)
	Snapshot(ctx context.Context, caller policy.Caller, id string) (*Snapshot, error)
	CreateSnapshot(ctx context.Context, caller policy.Caller, volumeID string, name, description *string,
		force bool) (*Snapshot, error)
	DeleteSnapshot(ctx context.Context, caller policy.Caller, id string) error
}

// WithDefaults returns the services with an empty one in place of each nil.
func (s Services) WithDefaults() Services {
	if s.Connector == nil {
		s.Connector = absentService{}
	}
	if s.Networks == nil {
		s.Networks = absentService{}
	}
	if s.FloatingIPs == nil {
		s.FloatingIPs = absentService{}
	}
	if s.SecurityGroups == nil {
		s.SecurityGroups = absentService{}
	}
	if s.Volumes == nil {
		s.Volumes = absentService{}
	}
	if s.Snapshots == nil {
		s.Snapshots = absentService{}
	}
	if s.Disks == nil {
		s.Disks = absentService{}
	}
	if s.Interfaces == nil {
		s.Interfaces = absentService{}
	}
	if s.Attachments == nil {
		s.Attachments = absentService{}
	}
	if s.Shares == nil {
		s.Shares = absentService{}
	}
	if s.PortEvents == nil {
		s.PortEvents = absentService{}
	}
	return s
}

// absentService stands for a service that the cloud does not have: its lists are empty, and it
// creates no objects.
type absentService struct{}

func noService(name string) error {
	return structs.Errorf(structs.KindNotSupported, "There is no %s service in this cloud.", name)
}

func noSecurityGroup(id string) error {
	return notFound("Security group %s not found.", id)
}

func noVolume(id string) error { return notFound("Volume %s could not be found.", id) }

func noSnapshot(id string) error { return notFound("Snapshot %s could not be found.", id) }

func (absentService) PortChanged(structs.InstanceID) {}

func (absentService) Networks(context.Context, policy.Caller) ([]Network, error) { return nil, nil }

func (absentService) Network(context.Context, policy.Caller, string) (*Network, error) {
	return nil, notFound("Network not found")
}

func (absentService) Pools(context.Context, policy.Caller) ([]string, error) { return nil, nil }

func (absentService) FloatingIPs(context.Context, policy.Caller) ([]FloatingIP, error) {
	return nil, nil
}

func (absentService) FloatingIP(_ context.Context, _ policy.Caller, id string) (*FloatingIP, error) {
	return nil, notFound("Floating IP not found for ID %s", id)
}

func (absentService) Allocate(context.Context, policy.Caller, string) (*FloatingIP, error) {
	return nil, notFound("Floating IP pool not found.")
}

func (absentService) Release(_ context.Context, _ policy.Caller, id string) error {
	return notFound("Floating IP not found for ID %s", id)
}

func (absentService) SecurityGroups(context.Context, policy.Caller, bool) ([]SecurityGroup, error) {
	return nil, nil
}

func (absentService) SecurityGroup(_ context.Context, _ policy.Caller, id string) (*SecurityGroup, error) {
	return nil, noSecurityGroup(id)
}

func (absentService) CreateSecurityGroup(context.Context, policy.Caller, string, string) (*SecurityGroup, error) {
	return nil, noService("Network")
}

func (absentService) UpdateSecurityGroup(_ context.Context, _ policy.Caller, id, _, _ string) (*SecurityGroup, error) {
	return nil, noSecurityGroup(id)
}

func (absentService) DeleteSecurityGroup(_ context.Context, _ policy.Caller, id string) error {
	return noSecurityGroup(id)
}

func (absentService) CreateSecurityGroupRule(_ context.Context, _ policy.Caller,
	rule SecurityGroupRule) (*SecurityGroupRule, error) {
	return nil, noSecurityGroup(rule.GroupID)
}

func (absentService) DeleteSecurityGroupRule(_ context.Context, _ policy.Caller, id string) error {
	return notFound("Security group rule %s not found.", id)
}

func (absentService) Volumes(context.Context, policy.Caller) ([]Volume, error) { return nil, nil }

func (absentService) Volume(_ context.Context, _ policy.Caller, id string) (*Volume, error) {
	return nil, noVolume(id)
}

func (absentService) CreateVolume(_ context.Context, _ policy.Caller, spec VolumeSpec) (*Volume, error) {
	if spec.SnapshotID != "" {
		return nil, noSnapshot(spec.SnapshotID)
	}
	return nil, noService("Volume")
}

func (absentService) DeleteVolume(_ context.Context, _ policy.Caller, id string) error {
	return noVolume(id)
}

func (absentService) Snapshots(context.Context, policy.Caller) ([]Snapshot, error) { return nil, nil }

func (absentService) Snapshot(_ context.Context, _ policy.Caller, id string) (*Snapshot, error) {
	return nil, noSnapshot(id)
}

func (absentService) CreateSnapshot(context.Context, policy.Caller, string, *string, *string, bool) (*Snapshot, error) {
	return nil, noService("Volume")
}

func (absentService) DeleteSnapshot(_ context.Context, _ policy.Caller, id string) error {
	return noSnapshot(id)
}
