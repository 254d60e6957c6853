package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// keepEncrypted refuses an operation that would store the data of an instance with encrypted local
// disks or of an encrypted image in the clear, or that would turn their encryption on or off.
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
	bootsEncrypted := images.IsEncrypted(tx, bootedImage(ins, t, r))
	switch encrypted := ins.Encrypted(); {
	case flavor.HardwareInput(props).Encrypted() != encrypted:
		return refuse("the encryption of its local disks cannot be turned on or off")
	case bootsEncrypted && !encrypted:
		return refuse("the image is encrypted, and its local disks are not")
	case !encrypted:
	case t.Kind == instances.OpSuspend:
		return refuse("its local disks are encrypted, and its saved memory would not be")
	case r.Image != nil && !ins.Flavor.RootOnVolume && len(r.ImageKey) == 0:
		return refuse("its root disk is encrypted, and an image of it would not be")
	case t.Kind == instances.OpShelve && len(r.ImageKey) > 0 && volumes.InstanceKey(tx, ins.ID) == nil:
		return refuse("the cluster does not have its key, so it could not be unshelved; make an image of it instead")
	case (bootsEncrypted || len(r.ImageKey) > 0) && !encryptsImages(instances.GetHost(tx, ins.HostID)):
		return refuse("its host cannot write or boot encrypted images; upgrade the host, or move the instance")
	}
	return nil
}

// bootedImage returns the image that a rebuild or rescue boots on the instance's present host, and "" for other
// operations. For those, the scheduler chooses a host that can read the image.
func bootedImage(ins *instances.Instance, t *operation.Table, r *instances.OperationCreateRequest) structs.ImageID {
	switch {
	case r.Rebuild != nil:
		return r.Rebuild.ImageID
	case t.Kind == instances.OpRescue:
		return operation.ImageOf(&r.Operation, ins)
	}
	return ""
}

func encryptsImages(h *instances.Host) bool {
	return h != nil && slices.Contains(h.Traits, hardware.EncryptsImages)
}
