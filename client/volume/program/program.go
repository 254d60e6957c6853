// Package program runs the programs through which stores change data.
package program

import (
	"os/exec"
	"runtime"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Need returns KindNotSupported unless a program is in PATH. The error names its Debian package.
func Need(name, debianPackage string) error {
	if _, err := exec.LookPath(name); err != nil {
		return structs.Errorf(structs.KindNotSupported, "the volume store needs the program %s (Debian package %s): %w",
			name, debianPackage, err)
	}
	return nil
}

// Output is cmd.Output for a program that must not outlive this process. It runs in the C locale, so
// that callers can recognize its messages.
func Output(cmd *exec.Cmd) ([]byte, error) {
	cmd.Env = append(cmd.Environ(), "LC_ALL=C")
	endWithParent(cmd)
	// To Linux the parent is the thread, which another goroutine could lock and end.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	return cmd.Output()
}
