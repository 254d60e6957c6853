package volumes

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Transfer offers a volume with its snapshots to any project that knows a key. It exists while the
// volume is awaiting-transfer.
type Transfer struct {
	structs.Meta
	ID          string           `codec:"id"`
	VolumeID    structs.VolumeID `codec:"v"`
	Name        *string          `codec:"n,omitempty"`
	NoSnapshots bool             `codec:"ns,omitempty"`
	// KeyHash is the SHA-256 of Salt and the key.
	Salt    string `codec:"salt"`
	KeyHash []byte `codec:"hash"`

	// The state sets the other fields.
	ProjectID structs.ProjectID `codec:"p"`
	CreatedAt structs.Time      `codec:"created"`
}

var transferTable = state.NewTable("volume_transfers", func(v *Transfer) []string { return []string{v.ID} },
	state.NewIndex("project", func(v *Transfer, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("volume", func(v *Transfer, keys *state.Keys) { keys.Add(string(v.VolumeID)) }))

// GetTransfer returns a transfer, or nil.
func GetTransfer(r state.Reader, id string) *Transfer { return transferTable.Get(r, id) }

// Transfers iterates over all transfers.
func Transfers(r state.Reader) iter.Seq[*Transfer] { return transferTable.All(r) }

// ProjectTransfers iterates over the transfers that a project offers, newest first.
func ProjectTransfers(r state.Reader, p structs.ProjectID) iter.Seq[*Transfer] {
	return transferTable.Scan(r, "project", string(p))
}

// removeTransfer deletes the transfer of a volume, if it has one.
func removeTransfer(tx *state.Txn, id structs.VolumeID) {
	if t := transferTable.First(tx, "volume", string(id)); t != nil {
		transferTable.Delete(tx, t.ID)
	}
}

// TransferCreateRequest offers a volume. It is KindInvalid unless the volume and its snapshots are
// available. With NoSnapshots the volume must have none, because they are part of its data.
type TransferCreateRequest struct {
	Transfer Transfer     `codec:"t"`
	Now      structs.Time `codec:"now"`
}

// TransferCreate offers a volume and returns the transfer.
var TransferCreate = register(338, "volume-transfer-create",
	func(tx *state.Txn, r *TransferCreateRequest) (*Transfer, error) {
		t := &r.Transfer
		v, err := edit(tx, t.VolumeID)
		if err != nil {
			return nil, err
		}
		if err := cmp.Or(v.Require("transfer it", Available), v.CheckUngrouped("transfer it"), checkUnread(tx, v),
			checkTransferable(tx, t)); err != nil {
			return nil, err
		}
		t.ProjectID, t.CreatedAt, v.Status = v.ProjectID, r.Now, AwaitingTransfer
		transferTable.Put(tx, t)
		putVolume(tx, v, r.Now)
		return t, nil
	})

func checkTransferable(r state.Reader, t *Transfer) error {
	for a := range VolumeAttachments(r, t.VolumeID) {
		return Invalid("volume", "Volume %s must not be attached to transfer it, but has the attachment %s.",
			t.VolumeID, a.ID)
	}
	for s := range VolumeSnapshots(r, t.VolumeID) {
		if t.NoSnapshots {
			return Invalid("volume", "The snapshots of volume %s cannot stay behind. Delete them first, or transfer "+
				"them with the volume.", t.VolumeID)
		}
		if err := cmp.Or(s.checkUngrouped(), s.Require("transfer its volume", Available)); err != nil {
			return err
		}
	}
	return nil
}

// TransferEndRequest gives the volume of a transfer to a project, whose proposer has checked the
// key. An exceeded quota is KindQuota. Without a project the request withdraws the transfer.
type TransferEndRequest struct {
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p,omitempty"`
	UserID    structs.UserID    `codec:"u,omitempty"`
	Now       structs.Time      `codec:"now"`
}

// TransferEnd accepts or withdraws a transfer.
var TransferEnd = register(339, "volume-transfer-end", func(tx *state.Txn, r *TransferEndRequest) (fsm.None, error) {
	t := transferTable.Delete(tx, r.ID)
	if t == nil {
		return fsm.None{}, NotFound("Transfer", r.ID)
	}
	v := GetVolume(tx, t.VolumeID).Copy()
	if r.ProjectID != "" {
		if err := cmp.Or(v.Require("accept its transfer", AwaitingTransfer), checkTransferable(tx, t)); err != nil {
			return fsm.None{}, err
		}
		if err := handOver(tx, v, r); err != nil {
			return fsm.None{}, err
		}
	}
	if v.Status == AwaitingTransfer {
		v.Status = Available
	}
	putVolume(tx, v, r.Now)
	return fsm.None{}, nil
})

// handOver gives a copy of a volume and the volume's snapshots their new owner.
func handOver(tx *state.Txn, v *Volume, r *TransferEndRequest) error {
	moves := v.ProjectID != r.ProjectID
	for _, old := range slices.Collect(VolumeSnapshots(tx, v.ID)) {
		if err := checkQuota(tx, r.ProjectID, old.charge()); err != nil && moves {
			return err
		}
		s := *old
		s.ProjectID, s.UserID = r.ProjectID, r.UserID
		putSnapshot(tx, &s, r.Now)
	}
	v.ProjectID, v.UserID = r.ProjectID, r.UserID
	if !moves {
		return nil
	}
	if settings.Reached(tx, fsm.FormatKeeping) {
		v.Transferred = v.Generation
	}
	return cmp.Or(checkSize(tx, r.ProjectID, v.PromisedGiB()), checkQuota(tx, r.ProjectID, v.charge()))
}
