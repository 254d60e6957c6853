// Package sharedfs checks the mount of a directory that other hosts can write. Root opens files there by their paths,
// in programs that follow links, so only the mount can keep another host from pointing them elsewhere.
package sharedfs

import (
	"errors"
	"fmt"

	"al.essio.dev/pkg/shellescape"
)

// ErrUnsafe is in the error of Check for a mount that lacks the Options.
var ErrUnsafe = errors.New("other hosts could reach this host's files through links")

// Options are the mount options that Check asks for.
const Options = "nodev,nosuid,nosymfollow"

// unsafeMount is the ErrUnsafe of a directory.
type unsafeMount struct {
	dir    string
	export string // through which others reach a local directory; "" on a file system of the network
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
	case u.export != "": // its file system may be the host's root
		return shellescape.QuoteCommand([]string{"mount", "--bind", "-o", Options, u.export, u.export})
	}
	// Of stacked mounts, as with autofs, findmnt would print each.
	return fmt.Sprintf(`mount -o remount,bind,%s "$(findmnt -n -f -o TARGET -T %s)"`, Options, shellescape.Quote(u.dir))
}
