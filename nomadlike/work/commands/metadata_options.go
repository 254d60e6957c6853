package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// MetadataOptionsSet changes how the metadata service answers a guest.
var MetadataOptionsSet = fsm.RegisterOnce(504, "metadata-options",
	func(tx *state.Txn, r *instances.MetadataOptionsRequest) (fsm.None, error) {
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return fsm.None{}, instances.NotFound(r.ID)
		}
		if old.MetadataOptions != nil {
			r.Options.Key = old.MetadataOptions.Key
		}
		ins := old.Copy()
		ins.MetadataOptions, ins.UpdatedAt = &r.Options, r.Now
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	}).Since(fsm.FormatAWS)
