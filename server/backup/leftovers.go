package backup

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// DeleteKeptState deletes a state that a restore has replaced. The caller must be entitled to that.
func (s *Service) DeleteKeptState(ctx context.Context, id string) error {
	_, err := backups.DeleteKeptState.Propose(ctx, s.core, &backups.IDRequest{ID: id})
	return err
}

// DeleteUnknown begins to delete data that the state does not name. The caller must be entitled to that.
func (s *Service) DeleteUnknown(ctx context.Context, id string) error {
	_, err := volumes.DeleteUnknown.Propose(ctx, s.core, &backups.IDRequest{ID: id})
	return err
}
