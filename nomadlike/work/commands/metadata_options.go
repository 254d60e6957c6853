package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MetadataOptionsSet changes how the metadata service answers a guest.
var MetadataOptionsSet = fsm.RegisterOnce(504, "metadata-options",
	func(tx *state.Txn, r *instances.MetadataOptionsRequest) (fsm.None, error) {
		ins, err := editUnlocked(tx, r.ID, r.Admin, r.Now)
		switch {
		case err != nil:
			return fsm.None{}, err
		case ins.ModifyIndex != r.IfIndex:
			return fsm.None{}, structs.Changedf("Instance %s was changed meanwhile.", r.ID)
		case ins.MetadataOptions != nil:
			r.Options.Key = ins.MetadataOptions.Key
		}
		ins.MetadataOptions = &r.Options
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	})
