package structs

// Each kind of id has its own type, so that the compiler finds ids in the wrong place. Unless a
// comment says otherwise, the values are UUIDs in canonical form.
type (
	// InstanceID identifies an instance. It is the server id of the compute API.
	InstanceID string
	// OperationID identifies an operation, one requested change to an instance.
	OperationID string
	// EvaluationID identifies an evaluation, a request for placement.
	EvaluationID string
	// HostID identifies a compute host. In the compute API it is the id of a hypervisor and of a
	// compute service, in the Placement API that of a root provider.
	HostID string
	// AggregateID is the number of a host aggregate, from 1. Numbers are not reused.
	AggregateID int64
	// FlavorID is the id of a flavor, which users may choose. It is often a UUID or a small number.
	FlavorID string
	// ImageID identifies an image.
	ImageID string
	// ProjectID identifies a project. Ids of projects, users, domains and roles have 32 hexadecimal
	// digits, as in Keystone. Only the domain "default" has its name as its id.
	ProjectID string
	// UserID identifies a user.
	UserID string
	// DomainID identifies a domain.
	DomainID string
	// RoleID identifies a role.
	RoleID string
	// ServerID identifies a server, which is a Raft peer.
	ServerID string
	// GroupID identifies a group of users by 32 hexadecimal digits.
	GroupID string
	// ImageTaskID identifies a task of the Image service.
	ImageTaskID string
	// MigrationID identifies a migration.
	MigrationID string
	// ServerGroupID identifies a server group.
	ServerGroupID string
	// NetworkID identifies a network.
	NetworkID string
	// SubnetID identifies a subnet.
	SubnetID string
	// PortID identifies a port of a network. An interface of an instance has the id of its port.
	PortID string
	// RouterID identifies a router.
	RouterID string
	// FloatingIPID identifies a floating IP.
	FloatingIPID string
	// PortForwardingID identifies forwarded ports of a floating IP.
	PortForwardingID string
	// QoSPolicyID identifies a policy that limits or marks packets.
	QoSPolicyID string
	// QoSRuleID identifies a rule of a QoS policy.
	QoSRuleID string
	// TrunkID identifies a port with the subports that its VLAN tags lead to.
	TrunkID string
	// BalancerID identifies a load balancer.
	BalancerID string
	// SecurityGroupID identifies a security group.
	SecurityGroupID string
	// SecurityGroupRuleID identifies a rule of a security group.
	SecurityGroupRuleID string
	// AddressGroupID identifies a list of addresses that rules of security groups can name.
	AddressGroupID string
	// ShareID identifies an RBAC policy of the Network service.
	ShareID string
	// SegmentID identifies the segment of a network.
	SegmentID string
	// SubnetPoolID identifies a subnet pool.
	SubnetPoolID string
	// AddressScopeID identifies an address scope.
	AddressScopeID string
)

// ProviderID identifies a resource provider of the Placement API. That of a host is its HostID.
type ProviderID string

// ConsumerID identifies the holder of allocations in the Placement API.
type ConsumerID string

// Ids of the Block Storage API.
type (
	// VolumeID identifies a volume.
	VolumeID string
	// SnapshotID identifies a snapshot of a volume.
	SnapshotID string
	// AttachmentID identifies the attachment of a volume to an instance or an outside host.
	AttachmentID string
	// VolumeTypeID identifies a volume type.
	VolumeTypeID string
	// BackupID identifies a backup of a volume.
	BackupID string
	// InstanceBackupID identifies a backup of an instance with all its disks.
	InstanceBackupID string
)
