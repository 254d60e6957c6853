package command

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
)

func init() {
	registerParent(groupNone, "operator snapshot", "Back up and restore the cluster's state",
		"Saves the state of a running cluster to a file, checks such a file, and restores it.")
	register(func() *definition {
		var p passphraseFlag
		return &definition{
			name: "operator snapshot save", usage: "[options] FILE",
			synopsis: "Save the cluster's state to a file", agent: true, min: 1, max: 1,
			prose: "Saves the state with all acknowledged changes, through any server. If FILE is a snapshot, " +
				"that is kept as FILE.previous; any other file is refused. The new one also has the servers' keys, " +
				"and is encrypted with the " +
				"passphrase. Images, objects and the disks of guests are not included: `kilonova backup policy set " +
				"-all-projects` has these too. For administrators.",
			flags: p.register,
			run: func(ctx context.Context, s *session, args []string) error {
				return saveSnapshot(ctx, s, args[0], p)
			},
		}
	})
}

func saveSnapshot(ctx context.Context, s *session, path string, p passphraseFlag) error {
	passphrase, err := p.read()
	if err != nil {
		return err
	}
	if sameFile(path, p.file) {
		return usagef("%s has the passphrase (want another FILE for the snapshot)", path)
	}
	if err := cmp.Or(snapshotFile.checkReplace(path), snapshotFile.checkReplace(path+previousSuffix)); err != nil {
		return err
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	data, err := client.SaveSnapshot(ctx, passphrase)
	if err != nil {
		return err
	}
	f, err := backup.Parse(data)
	if err != nil {
		return err
	}
	if err := keepPrevious(path); err != nil {
		return err
	}
	if err := secretfile.Write(path, data); err != nil {
		return err
	}
	s.notef("Saved: %s has the state of log index %d (%s).", path, f.Index, byteSize(int64(len(data))))
	if f.Running > 0 {
		s.notef("Warning: it has %s, so its restore needs -allow-running. Save another one when none runs.",
			count(f.Running, "running operation"))
	}
	return nil
}

const previousSuffix = ".previous"

// keepPrevious copies the snapshot at path, which stays in place until its successor is written. A damaged one must
// not replace the whole one before it.
func keepPrevious(path string) error {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := backup.Parse(data); err != nil {
		return nil
	}
	return secretfile.Write(path+previousSuffix, data)
}

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}
