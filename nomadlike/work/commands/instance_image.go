package commands

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// dropUnfinished removes the image that an operation was to make and did not.
func dropUnfinished(tx *state.Txn, op *instances.Operation) {
	if op.Args.NewImageID == "" {
		return
	}
	// After a restore, the image of a shelving may be all that is left of the guest.
	drops := operation.Of(op.Kind).DropsImage && op.Error != instances.EndedByRestore
	if img := images.GetImage(tx, op.Args.NewImageID); img != nil && (img.Status != images.ImageActive || drops) {
		images.DropImage(tx, img.ID)
	}
}

// rotate removes an instance's oldest backups of the operation's type beyond those that stay,
// except protected ones. With none to stay the new one goes, too.
func rotate(tx *state.Txn, op *instances.Operation) {
	var backups []*images.Image
	for img := range images.Images(tx) {
		p := img.Properties
		if img.Status == images.ImageActive && p["image_type"] == "backup" && p["backup_type"] == op.Args.BackupType &&
			p["instance_uuid"] == string(op.InstanceID) {
			backups = append(backups, img)
		}
	}
	slices.SortFunc(backups, func(a, b *images.Image) int {
		return cmp.Or(cmp.Compare(b.CreatedAt, a.CreatedAt), cmp.Compare(b.CreateIndex, a.CreateIndex),
			cmp.Compare(a.ID, b.ID))
	})
	for n, img := range backups {
		if int64(n) >= op.Args.Rotation && !img.Protected {
			images.DropImage(tx, img.ID)
		}
	}
}
