//go:build !oldfaults

package oldfault

// On reports whether the program has the fault.
func On(Fault) bool { return false }

// Set panics, because this program was built without the old faults.
func Set(Fault) { panic("oldfault: build the program with the tag oldfaults") }
