//go:build oldfaults

package oldfault

var active Fault

// On reports whether the program has the fault.
func On(f Fault) bool { return f == active }

// Set puts a fault back. It must be called before any server or client starts.
func Set(f Fault) { active = f }
