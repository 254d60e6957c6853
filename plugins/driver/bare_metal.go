package driver

// TraitBareMetal in Fingerprint.Traits marks a host that is given to one instance as a whole. It takes
// only flavors that require the trait, and Create and Rebuild may take an hour.
const TraitBareMetal = "CUSTOM_BARE_METAL"

// Keys of Fingerprint.Attributes for a host with TraitBareMetal.
const (
	// AttributeMAC is the address of the machine's interface, in lower case with colons. A port has it
	// while it is bound to the host, which serves flat networks only.
	AttributeMAC = "mac_address"
	// AttributeProvisionState is the task_state in /os-baremetal-nodes, such as "available".
	AttributeProvisionState = "provision_state"
	// AttributeReservedFor, if set, is the id of the only project whose instances the scheduler places on
	// the host. Create must refuse others too, because the scheduler may not know the value yet.
	AttributeReservedFor = "reserved_for_project"
	// AttributeReservationCure tells the operator how to end that reservation.
	AttributeReservationCure = "reservation_cure"
)
