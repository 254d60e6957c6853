package nfs

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Records implements shared.Backend.
func (d *directory) Records(ctx context.Context, id structs.VolumeID) (map[string]string, error) {
	if _, err := d.find(id, ""); err != nil {
		return nil, err
	}
	dir := d.volumeDir(id)
	names, err := list(dir)
	if err != nil {
		return nil, err
	}
	records := map[string]string{}
	for _, name := range names {
		if !shared.IsRecord(name) {
			continue
		}
		value, err := os.ReadFile(filepath.Join(dir, name))
		if isMissing(err) && ctx.Err() == nil { // its successor may be missing from names
			return d.Records(ctx, id)
		} else if err != nil {
			return nil, err
		}
		records[name] = string(value)
	}
	return records, nil
}

// AddRecord implements shared.Backend.
func (d *directory) AddRecord(_ context.Context, id structs.VolumeID, name, value string) error {
	if err := d.step(); err != nil {
		return err
	}
	return ignoreExisting(publish(filepath.Join(d.volumeDir(id), name), value))
}

// RemoveRecord implements shared.Backend.
func (d *directory) RemoveRecord(_ context.Context, id structs.VolumeID, name string) error {
	if err := d.step(); err != nil {
		return err
	}
	return ignoreMissing(os.Remove(filepath.Join(d.volumeDir(id), name)))
}

// Claim implements shared.Backend. A host that fences may find the claim before it is locked. That
// host has recorded its generation by then, so the daemon gets no guests.
func (d *directory) Claim(ctx context.Context, id structs.VolumeID, value string,
	start func(...*os.File) error) (string, error) {
	name := shared.ClaimPrefix + rand.Text()
	if err := d.AddRecord(ctx, id, name, value); err != nil {
		return "", err
	}
	f, err := os.OpenFile(filepath.Join(d.volumeDir(id), name), os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	if err = lock(f); err == nil {
		err = start(f)
	}
	if err != nil {
		return "", errors.Join(err, d.RemoveRecord(ctx, id, name))
	}
	return name, nil
}

// Evict implements shared.Backend. It waits as long as the other host needs to notice that it was left out.
func (d *directory) Evict(ctx context.Context, id structs.VolumeID, c shared.Claim) error {
	path := filepath.Join(d.volumeDir(id), c.Name)
	free, err := shared.Await(ctx, 3*d.poll, d.poll/20, func() (bool, error) { return isUnlocked(path) })
	if free || err != nil {
		return err
	}
	return structs.Errorf(structs.KindUnavailable, "host %s still has volume %s open: start its agent, or power it "+
		"off and wait until the file server has released its locks; if the host is certainly off and the server "+
		"keeps them, remove %s", c.Host, id, path)
}

func isUnlocked(path string) (bool, error) {
	f, err := os.Open(path)
	if isMissing(err) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	locked, err := isLocked(f)
	return !locked, err
}
