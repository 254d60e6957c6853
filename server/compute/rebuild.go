package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Change is a new value of an attribute. The zero Change keeps the present value.
type Change[T any] struct {
	Set   bool
	Value T // the zero value removes the attribute
}

// RebuildSpec describes a rebuild. nil keeps an attribute of the instance.
type RebuildSpec struct {
	ImageID           string
	Reimage           bool // allows writing the image to a root volume, which is kept otherwise
	PreserveEphemeral bool // not supported by any driver
	Name              *string
	Metadata          *map[string]string
	DiskConfig        *string // AUTO or MANUAL
	AccessIPv4        *string
	AccessIPv6        *string
	Hostname          *string
	Description       Change[*string]
	KeyName           Change[string] // of a keypair of the caller
	PublicKey         string         // if set, it counts instead of the keypair's
	UserData          Change[[]byte]
	TrustedCerts      Change[[]string]
	Files             []instances.InjectedFile // replace those injected before
	AdminPassword     string                   // of the guest's administrator; "" sets none
}

// Rebuild replaces the root disk of an instance by one from an image, and changes the attributes
// that the spec sets.
func (s *Service) Rebuild(ctx context.Context, caller policy.Caller, id structs.InstanceID, spec RebuildSpec) error {
	rd, ins, err := s.Instance(ctx, caller, RuleRebuild, id)
	if err != nil {
		return err
	}
	if spec.PreserveEphemeral {
		return invalid("The current driver does not support preserving ephemeral partitions.")
	}
	rebuilt := &instances.Instance{ProjectID: ins.ProjectID, TrustedCerts: ins.TrustedCerts}
	if spec.TrustedCerts.Set {
		rebuilt.TrustedCerts = spec.TrustedCerts.Value
	}
	if ins.Flavor.RootOnVolume && len(rebuilt.TrustedCerts) > 0 {
		return errTrustedVolume
	}
	img, err := s.bootableImage(ctx, caller, spec.ImageID, rebuilt)
	if err != nil {
		return err
	}
	if img.Size == 0 && img.Properties[mappingProperty] != "" {
		return invalid("Image %s has no data: it lists snapshots of volumes. Create a new instance from it.", img.ID)
	}
	if err := checkFit(caller, img, &ins.Flavor); err != nil {
		return err
	}
	if err := checkRebuildHardware(rd, ins, img.Properties); err != nil {
		return err
	}
	if img.ID != ins.ImageID && !ins.Flavor.RootOnVolume {
		if why := scheduler.IsolationRefuses(settings.GetClusterSettings(rd), ins.Host, img.ID); why != "" {
			return invalid("The instance cannot be rebuilt with image %s on its host: %s.", img.ID, why)
		}
	}
	if why := scheduler.HypervisorRefuses(settings.GetClusterSettings(rd), instances.GetHost(rd, ins.HostID),
		img.Properties); why != "" && img.ID != ins.ImageID {
		return invalid("The instance cannot be rebuilt with image %s: %s.", img.ID, why)
	}
	if err := checkHyperVKeys(ins, &ins.Flavor, img.Properties, 0); err != nil {
		return err
	}
	if spec.Metadata != nil {
		if err := checkMetadata(instances.UserQuotaLimits(rd, ins.ProjectID, ""), *spec.Metadata); err != nil {
			return err
		}
	}
	// As in Nova the limits are the caller's, who may not be the instance's user.
	if err := checkFiles(instances.UserQuotaLimits(rd, ins.ProjectID, caller.UserID), spec.Files); err != nil {
		return err
	}
	keys, err := publicKeys(rd, caller.UserID, spec.KeyName.Value, spec.PublicKey)
	if err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpRebuild)
	op.Args.Secret = spec.AdminPassword
	minMemoryMiB := img.MinMemoryMiB
	if ins.Flavor.RootOnVolume {
		if spec.Reimage {
			op.Args.ImageID, op.Args.RootOnVolume = img.ID, true
		} else if RootImageID(rd, ins.ID) != string(img.ID) {
			return invalid("Unable to rebuild with a different image for a volume-backed server. Use compute API " +
				"version 2.93 or later.")
		}
		img = imageOnVolume(img.Properties)
	}
	return s.propose(ctx, caller, &instances.OperationCreateRequest{Operation: op,
		Rebuild: &instances.InstanceRebuild{ImageID: img.ID, ImageSHA512: img.SHA512, ImageProps: img.Properties,
			ImageMinDisk: img.MinDiskGiB, ImageMinMemory: minMemoryMiB,
			Name: spec.Name, Metadata: spec.Metadata, Hostname: spec.Hostname,
			DiskConfig: spec.DiskConfig, AccessIPv4: spec.AccessIPv4, AccessIPv6: shortIPv6(spec.AccessIPv6),
			Files: spec.Files, SetDescription: spec.Description.Set, Description: spec.Description.Value,
			SetKey: spec.KeyName.Set, KeyName: spec.KeyName.Value, PublicKeys: keys,
			SetUserData: spec.UserData.Set, UserData: spec.UserData.Value,
			SetTrusted: spec.TrustedCerts.Set, TrustedCerts: spec.TrustedCerts.Value}})
}
