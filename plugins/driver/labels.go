package driver

import "time"

// InstanceLabels describe an instance to the tools that monitor a hypervisor. They have no effect on
// the guest.
type InstanceLabels struct {
	FlavorID, FlavorName  string
	UserName, ProjectName string // "" if an external Identity service has them
	CreatedAt             time.Time
	FixedIPs              []FixedIP
}

// FixedIP is an IPv4 or IPv6 address of an interface.
type FixedIP struct {
	InterfaceID string
	Address     string
}
