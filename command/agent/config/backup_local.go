package config

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// LocalBackupTarget returns the target that server.backup.local stands for. Its name has the agent's, because two
// servers with that setting have two targets.
func (c *Config) LocalBackupTarget() BackupTarget {
	t := BackupTarget{Name: "local-" + c.Name, Dir: filepath.Join(c.DataDir, "backups"),
		PassphraseFile: filepath.Join(c.DataDir, "backup-passphrase")}
	if c.Dev {
		t.Name = "local"
	}
	return t
}

// OpenLocalBackupTarget returns the options of LocalBackupTarget. The first call creates directory and passphrase. A
// directory that is missing later stays so, because a new one would hide the loss of its backups.
func (c *Config) OpenLocalBackupTarget() (target.Options, error) {
	t := c.LocalBackupTarget()
	o := target.Options{Name: t.Name, Dir: t.Dir}
	content, err := os.ReadFile(t.PassphraseFile)
	if errors.Is(err, fs.ErrNotExist) {
		content = []byte(rand.Text() + "\n")
		err = secretfile.MakeDir(t.Dir)
		if err == nil {
			err = secretfile.Write(t.PassphraseFile, content)
		}
	}
	if err != nil {
		return o, fmt.Errorf("passphrase of the local backup target: %w", err)
	}
	passphrase, err := passphraseOf(content)
	if err != nil {
		return o, fmt.Errorf("%s %w", t.PassphraseFile, err)
	}
	o.Passphrase = []byte(passphrase)
	return o, nil
}
