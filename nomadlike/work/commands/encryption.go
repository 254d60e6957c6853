package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// keepEncrypted refuses an operation that would store the data of an instance with encrypted local
// disks in the clear, or that would turn their encryption on or off.
func keepEncrypted(tx *state.Txn, ins *instances.Instance, t *operation.Table,
	r *instances.OperationCreateRequest) error {
	if !settings.Reached(tx, fsm.FormatGroups) {
		return nil
	}
	refuse := func(why string) error {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: %s.", t.Action, ins.ID, why)
	}
	flavor, props := &ins.Flavor, ins.ImageProps
	if f := r.Operation.Args.NewFlavor; f != nil {
		flavor = f
	}
	if r.Rebuild != nil {
		props = r.Rebuild.ImageProps
	}
	switch encrypted := ins.Encrypted(); {
	case flavor.HardwareInput(props).Encrypted() != encrypted:
		return refuse("the encryption of its local disks cannot be turned on or off")
	case !encrypted:
	case t.Kind == instances.OpSuspend:
		return refuse("its local disks are encrypted, and its saved memory would not be")
	case r.Image != nil && !ins.Flavor.RootOnVolume:
		return refuse("its root disk is encrypted, and an image of it would not be")
	}
	return nil
}
