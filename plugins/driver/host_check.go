package driver

// HostCheck is the result of testing one thing that a host needs. Operators see it in
// 'kilonova host check' and, unless it passed, in 'kilonova host status'. Keep figures that
// change all the time out of Text, because each change is sent to the servers.
type HostCheck struct {
	Name   string // one word, such as "kvm"
	Passed bool
	Text   string // what was found, for people
	Cure   string // shell commands for root that make the check pass, one on each line
	// Blocks names what fails on the host while the check does. If it is empty, the failure is a
	// warning, and the host takes all instances.
	Blocks Ability
}

// Ability is something that a host can lose.
type Ability string

// The abilities of a host.
const (
	AbilityInstances Ability = "instances" // to run any instance
	AbilityNetworks  Ability = "networks"  // to connect instances to networks
	AbilityVolumes   Ability = "volumes"   // to attach volumes
)
