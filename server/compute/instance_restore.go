package compute

import (
	"context"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// FromBackup has what an instance gets from a backup or import, and what a CreateSpec cannot say.
type FromBackup struct {
	ID structs.InstanceBackupID
	// Import replaces ID if a user sends the disks. See instances.Restore.
	Import string
	// DryRun checks the request and creates nothing.
	DryRun bool
	// Stopped leaves the guest off after the restore.
	Stopped         bool
	ImageProperties map[string]string
	MachineType     string
	PublicKeys      []string
	Key             []byte // of the state of its TPM, or nil
	// Volumes has an element for each device of the spec, and Ports one for each network.
	Volumes []RestoredVolume
	Ports   []RestoredPort
}

// RestoredVolume describes a volume that is filled from a backup.
type RestoredVolume struct {
	Metadata  map[string]string
	Encrypted bool // its type must be encrypted
}

// RestoredPort describes a port on a network of this cluster.
type RestoredPort struct {
	MAC string // "" is any
	// NoGroups keeps the port out of the default security group.
	NoGroups bool
}

// CreateFromBackup creates an instance whose devices are blank volumes, in the order of the backup's disks. Its
// guest does not start before its host has filled them. The caller must be entitled to the backup. The id of a
// dry run is "".
func (s *Service) CreateFromBackup(ctx context.Context, caller policy.Caller, spec CreateSpec,
	from *FromBackup) (structs.InstanceID, error) {
	spec.backup = from
	created, err := s.Create(ctx, caller, spec)
	if err != nil || from.DryRun {
		return "", err
	}
	return created.IDs[0], nil
}

// checkRoom stands in for the state's check of the quotas in a dry run.
func checkRoom(rd state.Reader, model *template) error {
	if instances.QuotaAllows(rd, model.Instance, 1) == 0 {
		return structs.Errorf(structs.KindQuota, "The quota has no room for an instance with %d vCPUs and %d MiB.",
			model.Flavor.VCPUs, model.Flavor.MemoryMiB)
	}
	return nil
}

// MayChoose reports whether the Network service's policy lets the caller set an attribute of a new port on a
// network of this cluster, such as mac_address.
func (s *Service) MayChoose(rd state.Reader, caller policy.Caller, attribute string, id structs.NetworkID) bool {
	own := s.OwnNetworks()
	if own == nil {
		return false
	}
	port := &networks.Port{NetworkID: id}
	port.ProjectID = caller.ProjectID
	return caller.Can(own.Ports.AttributeRule("create", attribute), own.Ports.Target(rd, port))
}

// apply completes the template of a restored instance. b may be nil.
func (b *FromBackup) apply(rd state.Reader, model *template) error {
	if b == nil {
		return nil
	}
	if b.Key != nil && !model.Flavor.HardwareInput(model.ImageProps).HasTPM() {
		return invalid("The backup has the state of a TPM (want a flavor with one).")
	}
	model.backup, model.PublicKeys = b, b.PublicKeys
	model.Flavor.EphemeralGiB = 0 // these disks are among the volumes
	if b.MachineType != "" {
		model.Machine = &instances.Machine{Type: b.MachineType}
	}
	for i, d := range model.disks {
		if d.New == nil {
			continue
		}
		t := volumes.GetType(rd, d.New.TypeID)
		if b.Volumes[i].Encrypted && (t == nil || t.Encryption == nil) {
			return invalid("Disk %d of the backup was encrypted (want an encrypted volume type of this cloud).", i)
		}
		d.New.Attributes.Metadata = b.Volumes[i].Metadata
		if d.Disk.BootIndex == 0 {
			d.New.Attributes.Bootable, d.New.Attributes.ImageMetadata = true, maps.Clone(b.ImageProperties)
		}
	}
	for i := 0; model.connected != nil && i < len(model.connected.own); i++ {
		spec := model.connected.own[i].New
		spec.Port.MAC = b.Ports[i].MAC
		spec.DefaultGroup = spec.DefaultGroup && !b.Ports[i].NoGroups
	}
	return nil
}

// addTo makes the request for one instance restore the backup. b may be nil.
func (b *FromBackup) addTo(req *instances.InstanceCreateRequest) {
	if b == nil {
		return
	}
	args := &req.Operations[0].Args
	args.Restore, args.StayOff = &instances.Restore{BackupID: b.ID, Import: b.Import}, b.Stopped
	if b.Key != nil {
		req.Keys = [][]byte{b.Key}
	}
}

// External reports whether networks or volumes are those of an external service, which takes the project of a new
// resource from the caller's token.
func (s Services) External() bool {
	_, ownVolumes := s.Disks.(*clusterVolumes)
	return s.OwnNetworks() == nil || !ownVolumes
}
