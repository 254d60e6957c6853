package driver

import (
	"reflect"
	"slices"
)

// MethodUpdateInterface is the name that an InterfaceUpdater adds to Capabilities.Methods.
const MethodUpdateInterface = "UpdateInterface"

// MethodResetLinks is the name that a LinkResetter adds to Capabilities.Methods.
const MethodResetLinks = "ResetLinks"

// MethodProbeGuestAgent is the name that a GuestAgentProber adds to Capabilities.Methods.
const MethodProbeGuestAgent = "ProbeGuestAgent"

// MethodReadCounters is the name that a CounterReader adds to Capabilities.Methods.
const MethodReadCounters = "ReadCounters"

// MethodConfirmInstances is the name that an InstanceConfirmer adds to Capabilities.Methods.
const MethodConfirmInstances = "ConfirmInstances"

// MethodOpenDisks is the name that a DiskOpener adds to Capabilities.Methods.
const MethodOpenDisks = "OpenDisks"

// MethodSetVolumePath is the name that a VolumeBorrower adds to Capabilities.Methods.
const MethodSetVolumePath = "SetVolumePath"

// OptionalMethods returns the names of the Driver methods that a driver may lack, sorted: those of
// Unsupported. Beside them, only the methods of optional interfaces belong in Capabilities.Methods.
func OptionalMethods() []string {
	t := reflect.TypeFor[Unsupported]()
	names := make([]string, 0, t.NumMethod())
	for i := range t.NumMethod() {
		names = append(names, t.Method(i).Name)
	}
	slices.Sort(names)
	return names
}

// MethodLimiter is a Driver that lacks some of its methods in some configurations. Its Capabilities leave them
// out there.
type MethodLimiter interface {
	// CheckMethod is called before each method but Configure and Capabilities. An error, usually an
	// ErrNotSupported that names the method, is the answer of that call.
	CheckMethod(name string) error
}
