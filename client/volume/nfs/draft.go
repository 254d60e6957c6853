package nfs

import (
	"cmp"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

const trashPrefix = "trash."

// withDraft calls f with a new directory in that of a volume, after it has cancelled earlier attempts
// with the same purpose. It removes the directory afterwards, unless f has renamed it.
func (d *directory) withDraft(l *volumes.Layout, purpose string, f func(draft string) error) error {
	dir, draft := d.volumeDir(l.ID), shared.NewDraft(purpose, l.Generation)
	names, err := list(dir)
	if err != nil {
		return err
	}
	earlier, err := draft.Supersedes(names)
	for _, e := range earlier {
		err = errors.Join(err, d.discard(dir, e.String()))
	}
	if err := cmp.Or(err, d.step()); err != nil {
		return err
	}
	if err := os.Mkdir(filepath.Join(dir, draft.String()), 0o700); err != nil {
		return err
	}
	err = f(filepath.Join(dir, draft.String()))
	return cmp.Or(err, atomicfile.Sync(dir), d.discard(dir, draft.String()))
}

// discardDrafts cancels the attempts with a purpose, up to a generation.
func (d *directory) discardDrafts(id structs.VolumeID, purpose string, upTo uint64) error {
	dir := d.volumeDir(id)
	names, err := list(dir)
	for _, draft := range shared.Drafts(names, purpose) {
		if draft.Generation <= upTo {
			err = errors.Join(err, d.discard(dir, draft.String()))
		}
	}
	return err
}

// discard removes a draft or snapshot from the directory of a volume. It renames it first, so that no
// host finds or publishes a partly removed directory.
func (d *directory) discard(dir, name string) error {
	if err := d.step(); err != nil {
		return err
	}
	revalidate(dir)
	// plain rename: the next step syncs the directory
	err := os.Rename(filepath.Join(dir, name), filepath.Join(dir, trashPrefix+rand.Text()))
	if err := ignoreMissing(cmp.Or(err, atomicfile.Sync(dir))); err != nil {
		return err
	}
	// NFS cannot remove the directory of a file that is open. The next call tries again.
	names, _ := list(dir)
	for _, name := range names {
		if strings.HasPrefix(name, trashPrefix) {
			_ = os.RemoveAll(filepath.Join(dir, name))
		}
	}
	return nil
}
