package agent

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

// ResetSecretFile is the file in a server's data directory that `kilonova identity reset-password` reads.
const ResetSecretFile = "reset-secret"

// resetSecret proves that a caller can read the data directory now. It changes with each use and each
// start, so that a copy or a backup of the file is worthless.
type resetSecret struct {
	path   string
	logger hclog.Logger

	mu   sync.Mutex
	text string
}

func (a *agent) newResetSecret() *resetSecret {
	s := &resetSecret{path: filepath.Join(a.config.DataDir, ResetSecretFile), logger: a.logger}
	s.renew()
	return s
}

func (s *resetSecret) renew() {
	s.text = rand.Text()
	line := []byte(s.text + "\n")
	err := secretfile.Install(s.path, line)
	if secretfile.DiskFull(err) { // the old file has the room
		var f *os.File
		if f, err = os.OpenFile(s.path, os.O_WRONLY, 0); err == nil {
			_, err = f.Write(line)
			err = errors.Join(err, f.Close())
		}
	}
	if err != nil {
		s.logger.Warn("cannot write the secret for password resets", "error", err)
	}
}

// redeem reports whether text is the secret, and then replaces it.
func (s *resetSecret) redeem(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if subtle.ConstantTimeCompare([]byte(text), []byte(s.text)) != 1 {
		return false
	}
	s.renew()
	s.logger.Warn("password reset requested with the secret of the data directory")
	return true
}
