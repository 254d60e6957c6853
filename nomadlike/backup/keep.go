package backup

import (
	"context"
	"crypto/rand"
	"io"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Keep saves the present state on most servers, so that a restore can be undone. It returns the id of the kept state.
func Keep(ctx context.Context, core nomadlike.Core, version string) (string, error) {
	rd, err := core.Read(ctx)
	if err != nil {
		return "", err
	}
	now := core.WallClock().Now()
	kept := &backups.KeptState{ID: nomadlike.NewUUID(), Passphrase: rand.Text(), SavedAt: structs.TimeOf(now),
		Instances: Describe(rd, version, now).Instances}
	file, err := Create(rd, nil, kept.Passphrase, version, now)
	if err != nil {
		return "", err
	}
	w, err := core.Blobs().Create(ctx)
	if err != nil {
		return "", err
	}
	defer w.Abort()
	if _, err := w.Write(file); err != nil {
		return "", err
	}
	sums, err := w.Commit()
	if err != nil {
		return "", err
	}
	if _, err := core.Blobs().Spread(ctx, sums.SHA512); err != nil {
		return "", err
	}
	kept.SHA512, kept.Size = sums.SHA512, sums.Size
	if _, err := backups.KeepState.Propose(ctx, core, kept); err != nil {
		return "", err
	}
	return kept.ID, nil
}

// ReadKept returns the file of a kept state and its passphrase.
func ReadKept(ctx context.Context, core nomadlike.Core, id string) (file []byte, passphrase string, err error) {
	rd, err := core.Read(ctx)
	if err != nil {
		return nil, "", err
	}
	kept, err := backups.GetKeptState(rd, id)
	if err != nil {
		return nil, "", err
	}
	r, _, err := core.Blobs().Open(ctx, kept.SHA512)
	if err != nil {
		return nil, "", err
	}
	defer r.Close()
	file, err = io.ReadAll(r)
	return file, kept.Passphrase, err
}
