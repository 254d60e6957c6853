package command

import (
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

// protectOutput makes a file that stdout is redirected to readable only by its owner. Commands call
// it before they create or print a secret, because shells create such files with the umask.
func (s *session) protectOutput() error {
	s.output.secret = true
	file, ok := s.Out.(*os.File)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	if err := secretfile.Restrict(file); err != nil {
		return fmt.Errorf("others can read the output file, which would hold a secret (want mode 0600): %w", err)
	}
	return nil
}
