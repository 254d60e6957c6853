// Package sharedfs checks the mount options of a directory that other hosts can write.
//
// libvirtd and QEMU's programs open files there as root, and follow symbolic links. Another host can
// replace a file with a link after any check of that file, so the mount itself must refuse links.
package sharedfs

import (
	"errors"
	"fmt"

	"al.essio.dev/pkg/shellescape"
)

// ErrUnsafe is wrapped by the error that Check returns for a mount without the Options.
var ErrUnsafe = errors.New("other hosts could reach this host's files through links")

// Options are the mount options that Check asks for.
const Options = "nodev,nosuid,nosymfollow"

// unsafeMount is the ErrUnsafe of a directory.
type unsafeMount struct {
	dir    string
	export string // the NFS export that contains dir; "" if dir is on a network file system
}

func (u *unsafeMount) Unwrap() error { return ErrUnsafe }

func (u *unsafeMount) Error() string {
	what := "mount its file system"
	if u.export != "" {
		what = "it is exported, so give " + u.export + " a bind mount"
	}
	return fmt.Sprintf("%v in %s: %s with %s, also in /etc/fstab", ErrUnsafe, u.dir, what, Options)
}

// Cure returns the command that mends an error of Check until the next boot, or "".
func Cure(err error) string {
	var u *unsafeMount
	switch {
	case !errors.As(err, &u):
		return ""
	case u.export != "": // a remount could hit the root file system, which needs its links
		return shellescape.QuoteCommand([]string{"mount", "--bind", "-o", Options, u.export, u.export})
	}
	// With autofs, two mounts have the same target. -f makes findmnt print only the first.
	return fmt.Sprintf(`mount -o remount,bind,%s "$(findmnt -n -f -o TARGET -T %s)"`, Options, shellescape.Quote(u.dir))
}
