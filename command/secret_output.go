package command

import (
	"fmt"
	"os"
)

// protectOutput makes a file that stdout is redirected to readable only by its owner. Commands call
// it before they create or print a secret, because shells create such files with the umask.
func (s *session) protectOutput() error {
	file, ok := s.Out.(*os.File)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 == 0 {
		return nil
	}
	if err := file.Chmod(0o600); err != nil {
		return fmt.Errorf("others can read the output file, which would hold a secret (want mode 0600): %w", err)
	}
	return nil
}
