package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// prepareRebuild returns a copy of the instance with the changes of a rebuild, and notes its old image in
// the operation.
func prepareRebuild(tx *state.Txn, old *instances.Instance,
	r *instances.OperationCreateRequest) (*instances.Instance, error) {
	prior := &instances.PriorImage{ID: old.ImageID, SHA512: old.ImageSHA512, Props: old.ImageProps,
		MinDisk: old.ImageMinDisk, MinMemory: old.ImageMinMemory, TrustedCerts: old.TrustedCerts}
	if r.Rebuild.SetKey && settings.Reached(tx, fsm.FormatOwners) {
		prior.Key = &instances.PriorKey{Name: old.KeyName, PublicKeys: old.PublicKeys}
	}
	args := &r.Operation.Args
	if args.RootOnVolume {
		root := volumes.RootDisk(tx, old.ID)
		if root == nil {
			return nil, structs.Errorf(structs.KindConflict, "Instance %s has no root volume any more.", old.ID)
		}
		prior.OnVolume = root.Volume(tx).ImageMetadata
		if err := volumes.ReimageDisk(tx, root, args.ImageID, r.Now); err != nil {
			return nil, err
		}
	}
	if settings.Reached(tx, fsm.FormatCertificates) {
		args.PriorImage = prior
	}
	return rebuilt(old, r.Rebuild), nil
}

// rebuilt is the instance as a rebuild that begins changes it.
func rebuilt(old *instances.Instance, r *instances.InstanceRebuild) *instances.Instance {
	ins := old.Copy()
	ins.ImageID, ins.ImageSHA512, ins.ImageProps, ins.ImageMinDisk = r.ImageID, r.ImageSHA512, r.ImageProps,
		r.ImageMinDisk
	ins.ImageMinMemory = r.ImageMinMemory
	ins.Files = r.Files
	set(&ins.Name, r.Name)
	set(&ins.Metadata, r.Metadata)
	set(&ins.Hostname, r.Hostname)
	set(&ins.DiskConfig, r.DiskConfig)
	set(&ins.AccessIPv4, r.AccessIPv4)
	set(&ins.AccessIPv6, r.AccessIPv6)
	if r.SetDescription {
		ins.Description = r.Description
	}
	if r.SetKey {
		ins.KeyName, ins.PublicKeys = r.KeyName, r.PublicKeys
	}
	if r.SetUserData {
		ins.UserData = r.UserData
	}
	if r.SetTrusted {
		ins.TrustedCerts = r.TrustedCerts
	}
	return ins
}

// keepPriorImage gives ins, a copy, its old image back if op is a rebuild that has failed, unless the disk
// is known to be the new one. Otherwise the old disk would boot with the firmware and buses of the new image.
// After a restore, the rebuild has probably succeeded in the lost history.
func keepPriorImage(tx *state.Txn, ins *instances.Instance, op *instances.Operation, o instances.Outcome,
	now structs.Time) {
	p := op.Args.PriorImage
	if p == nil || o.Machine != nil || op.Error == instances.EndedByRestore {
		return
	}
	ins.ImageID, ins.ImageSHA512, ins.ImageProps, ins.ImageMinDisk = p.ID, p.SHA512, p.Props, p.MinDisk
	ins.ImageMinMemory = p.MinMemory
	ins.TrustedCerts = p.TrustedCerts
	if p.Key != nil {
		ins.KeyName, ins.PublicKeys = p.Key.Name, p.Key.PublicKeys
	}
	if root := volumes.RootDisk(tx, ins.ID); root != nil && op.Args.RootOnVolume {
		volumes.UndoReimage(tx, root, p.OnVolume, now)
	}
}
