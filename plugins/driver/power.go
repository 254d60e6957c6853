package driver

// PasswordRequest sets a password inside the guest. User "" is the image's administrator.
type PasswordRequest struct {
	InstanceRef
	User     string
	Password string
}

// HostPowerAction is what HostPower does.
type HostPowerAction string

const (
	HostPowerStartup  HostPowerAction = "startup"
	HostPowerShutdown HostPowerAction = "shutdown"
	HostPowerReboot   HostPowerAction = "reboot"
)

// ReasonPowerCut is the InstanceStatus.Reason of a guest that is off and has not shut down by itself. A
// batch job does not take such a guest for a success.
const ReasonPowerCut = "its power was cut"
