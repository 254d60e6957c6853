package volume

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of transfers.
var (
	RuleListTransfers  = Policy.Define("volume:get_all_transfers", reader)
	RuleAcceptTransfer = Policy.Define("volume:accept_transfer", member)
	RuleShowTransfer   = Policy.DefineForTarget("volume:get_transfer", reader)
	RuleCreateTransfer = Policy.DefineForTarget("volume:create_transfer", member)
	RuleDeleteTransfer = Policy.DefineForTarget("volume:delete_transfer", member)
)

var transferKind = kind[string, volumes.Transfer]{noun: "Transfer", get: volumes.GetTransfer, all: volumes.Transfers,
	ofProject: volumes.ProjectTransfers,
	owner: func(rd state.Reader, t *volumes.Transfer) policy.Target {
		return Owner(volumes.GetVolume(rd, t.VolumeID))
	}}

// ShowTransfer returns a transfer.
func (s *Service) ShowTransfer(ctx context.Context, caller policy.Caller,
	id string) (state.Reader, *volumes.Transfer, error) {
	return transferKind.find(ctx, s, caller, id, RuleShowTransfer)
}

// ListTransfers returns the transfers that the projects of a scope offer.
func (s *Service) ListTransfers(ctx context.Context, caller policy.Caller,
	scope Scope) (state.Reader, []*volumes.Transfer, error) {
	return transferKind.list(ctx, s, caller, RuleListTransfers, scope)
}

// TransferSpec describes a new transfer.
type TransferSpec struct {
	VolumeID    structs.VolumeID
	Name        *string
	NoSnapshots bool // refuses a volume that has snapshots
	Encrypted   bool // allows an encrypted volume, whose key goes with it
}

// CreateTransfer offers a volume. It returns the key that accepts it, which is not stored.
func (s *Service) CreateTransfer(ctx context.Context, caller policy.Caller,
	spec TransferSpec) (t *volumes.Transfer, key string, err error) {
	v, err := s.volume(ctx, caller, spec.VolumeID, RuleCreateTransfer)
	if err != nil {
		return nil, "", err
	}
	if v.Encrypted && !spec.Encrypted {
		return nil, "", volumes.Invalid("volume", "The transfer of an encrypted volume needs microversion 3.70.")
	}
	key, salt := nomadlike.NewHexID(), nomadlike.NewHexID()
	t, err = volumes.TransferCreate.Propose(ctx, s.core, &volumes.TransferCreateRequest{Now: now(),
		Transfer: volumes.Transfer{ID: nomadlike.NewUUID(), VolumeID: v.ID, Name: spec.Name,
			NoSnapshots: spec.NoSnapshots, Salt: salt, KeyHash: hashKey(salt, key)}})
	return t, key, err
}

// hashKey need not be slow, because keys are 128 random bits.
func hashKey(salt, key string) []byte {
	sum := sha256.Sum256([]byte(salt + key))
	return sum[:]
}

// AcceptTransfer gives the volume of any project's transfer to the caller's project. A wrong key is
// KindInvalid.
func (s *Service) AcceptTransfer(ctx context.Context, caller policy.Caller, id, key string) (*volumes.Transfer, error) {
	rd, err := s.read(ctx, caller, RuleAcceptTransfer)
	if err != nil {
		return nil, err
	}
	t := volumes.GetTransfer(rd, id)
	switch {
	case t == nil:
		return nil, volumes.NotFound("Transfer", id)
	case subtle.ConstantTimeCompare(t.KeyHash, hashKey(t.Salt, key)) != 1:
		return nil, volumes.Invalid("auth key", "Attempt to transfer %s with invalid auth key.", id)
	case caller.ProjectID == "":
		return nil, errNoProject
	}
	return t, propose(ctx, s, volumes.TransferEnd, &volumes.TransferEndRequest{ID: id, ProjectID: caller.ProjectID,
		UserID: caller.UserID, Now: now()})
}

// DeleteTransfer withdraws a transfer.
func (s *Service) DeleteTransfer(ctx context.Context, caller policy.Caller, id string) error {
	if _, _, err := transferKind.find(ctx, s, caller, id, RuleDeleteTransfer); err != nil {
		return err
	}
	return propose(ctx, s, volumes.TransferEnd, &volumes.TransferEndRequest{ID: id, Now: now()})
}
