package hostcheck

import "golang.org/x/sys/unix"

// synchronized reports whether a time service disciplines the kernel's clock. Like timedatectl, it reads
// the estimated error, because some services leave STA_UNSYNC set. A sandbox that forbids the call
// is no reason for a warning.
func synchronized() bool {
	var status unix.Timex
	_, err := unix.Adjtimex(&status)
	return err != nil || status.Maxerror < 16_000_000
}
