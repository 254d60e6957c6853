package volume

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of new volumes.
var (
	RuleCreate = Policy.Define("volume:create", member)

	ruleCreateFromImage = Policy.Define("volume:create_from_image", member)
	ruleMultiattach     = Policy.Define("volume:multiattach", member)
)

// Spec describes a new volume of the caller's project.
type Spec struct {
	Name, Description *string
	SizeGiB           int64 // 0 is the size of the snapshot, volume or backup
	// Type is an id or a name. "" is the type of the origin, or else the project's default.
	Type     string
	Zone     string // "" is any
	Metadata map[string]string
	// Origin has at most one field. Its ImageID may also be the name or URL of an image.
	Origin volumes.Origin
	Hints  Hints
	// GroupID is a group that the volume joins.
	GroupID string
}

// Hints limit the hosts of a new volume by volumes and an instance that the caller can see.
type Hints struct {
	SameHost, DifferentHost []structs.VolumeID
	LocalToInstance         structs.InstanceID
}

// Create creates a volume.
func (s *Service) Create(ctx context.Context, caller policy.Caller, spec Spec) (*volumes.Volume, error) {
	prepared, err := s.Prepare(ctx, caller, spec)
	if err != nil {
		return nil, err
	}
	return volumes.VolumeCreate.Propose(ctx, s.core, &volumes.CreateRequest{Spec: *Fresh(*prepared),
		Hinted: slices.Concat(spec.Hints.SameHost, spec.Hints.DifferentHost), RequestID: caller.RequestID, Now: now()})
}

// Prepare authorizes a new volume and resolves its references, for a command that creates it. The
// result has the size of a snapshot, volume or backup in place of 0, and no id or key yet: see Fresh.
// The command checks statuses, sizes and quotas.
func (s *Service) Prepare(ctx context.Context, caller policy.Caller, spec Spec) (*volumes.Spec, error) {
	rd, err := s.read(ctx, caller, RuleCreate)
	if err != nil {
		return nil, err
	}
	return s.prepare(ctx, rd, caller, spec)
}

func (s *Service) prepare(ctx context.Context, rd state.Reader, caller policy.Caller, spec Spec) (_ *volumes.Spec,
	err error) {
	if caller.ProjectID == "" {
		return nil, errNoProject
	}
	var t *volumes.Type
	if spec.Type != "" {
		if t, err = typeNamed(rd, caller, spec.Type); err != nil {
			return nil, err
		}
	}
	from, err := s.resolveOrigin(ctx, rd, caller, spec.Origin)
	if err != nil {
		return nil, err
	}
	t = cmp.Or(t, from.t, volumes.DefaultTypeOf(rd, caller.ProjectID))
	if spec.GroupID != "" {
		g, err := groupKind.in(rd, caller, spec.GroupID, RuleShowGroup)
		if err != nil {
			return nil, err
		}
		spec.Zone = cmp.Or(spec.Zone, g.Zone)
	}
	hints, err := resolveHints(rd, caller, spec.Hints)
	if err := cmp.Or(err, checkMultiattach(caller, t), checkZone(rd, t, spec.Zone)); err != nil {
		return nil, err
	}
	return &volumes.Spec{ProjectID: caller.ProjectID, UserID: caller.UserID,
		Attributes: volumes.Attributes{Name: spec.Name, Description: spec.Description, Metadata: spec.Metadata},
		TypeID:     t.ID, SizeGiB: cmp.Or(spec.SizeGiB, from.sizeGiB), Zone: spec.Zone, Origin: from.Origin,
		Hints: hints, GroupID: spec.GroupID}, nil
}

// Fresh returns the spec with a new id and key. The state drops the key unless the type is
// encrypted.
func Fresh(spec volumes.Spec) *volumes.Spec {
	spec.ID, spec.KeyID = structs.VolumeID(nomadlike.NewClusteredUUID()), nomadlike.NewUUID()
	spec.Passphrase = []byte(nomadlike.NewHexID() + nomadlike.NewHexID())
	return &spec
}

// origin is the source of a new volume's data, with the defaults that it gives the volume.
type origin struct {
	volumes.Origin
	t       *volumes.Type // may be nil
	sizeGiB int64
}

func (s *Service) resolveOrigin(ctx context.Context, rd state.Reader, caller policy.Caller,
	o volumes.Origin) (origin, error) {
	given := []string{string(o.ImageID), string(o.SnapshotID), string(o.VolumeID), string(o.BackupID)}
	switch {
	case len(slices.DeleteFunc(given, func(id string) bool { return id == "" })) > 1:
		return origin{}, invalidInput("May specify only one of snapshot, imageRef, source volume or backup.")
	case o.ImageID != "":
		return s.imageOrigin(ctx, rd, caller, string(o.ImageID))
	case o.SnapshotID != "":
		snap, err := snapshotKind.in(rd, caller, o.SnapshotID, RuleShowSnapshot)
		if err != nil {
			return origin{}, err
		}
		return origin{o, volumes.GetType(rd, snap.TypeID), snap.SizeGiB}, nil
	case o.VolumeID != "":
		v, err := volumeKind.in(rd, caller, o.VolumeID)
		if err != nil {
			return origin{}, err
		}
		return origin{o, volumes.GetType(rd, v.TypeID), v.SizeGiB}, nil
	case o.BackupID != "":
		b, err := backupKind.in(rd, caller, o.BackupID, RuleShowBackup)
		if err != nil {
			return origin{}, err
		}
		return origin{o, visibleType(rd, caller, string(b.TypeID)), b.SizeGiB}, nil
	}
	return origin{}, nil
}

func (s *Service) imageOrigin(ctx context.Context, rd state.Reader, caller policy.Caller, ref string) (origin, error) {
	if err := caller.Authorize(ruleCreateFromImage, caller.Own()); err != nil {
		return origin{}, err
	}
	img, err := s.useImage(ctx, caller, ref)
	if err != nil {
		return origin{}, err
	}
	if id := rootSnapshot(img); id != "" {
		return s.resolveOrigin(ctx, rd, caller, volumes.Origin{SnapshotID: id})
	}
	return origin{Origin: volumes.Origin{ImageID: img.ID},
		t: visibleType(rd, caller, img.Properties["cinder_img_volume_type"])}, nil
}

func resolveHints(rd state.Reader, caller policy.Caller, h Hints) (out volumes.Hints, err error) {
	if out.Hosts, err = hostsOf(rd, caller, h.SameHost); err != nil {
		return out, err
	}
	if id := h.LocalToInstance; id != "" {
		ins := instances.GetInstance(rd, id)
		if ins == nil || ins.HostID == "" || !caller.Can(policy.SeeProject, policy.Target{ProjectID: ins.ProjectID}) {
			return out, invalidInput("Instance %s of the hint local_to_instance is missing or has no host.", id)
		}
		if len(h.SameHost) == 0 || slices.Contains(out.Hosts, ins.HostID) {
			out.Hosts = []structs.HostID{ins.HostID}
		} else {
			out.Hosts = nil
		}
	}
	if len(h.SameHost) > 0 && len(out.Hosts) == 0 {
		return out, invalidInput("No host satisfies the hint same_host.")
	}
	out.Avoid, err = hostsOf(rd, caller, h.DifferentHost)
	return out, err
}

// hostsOf returns the hosts that have a copy or execute the jobs of any of the volumes.
func hostsOf(rd state.Reader, caller policy.Caller, ids []structs.VolumeID) (hosts []structs.HostID, err error) {
	for _, id := range ids {
		v, err := volumeKind.in(rd, caller, id)
		if err != nil {
			return nil, err
		}
		for _, c := range v.Copies {
			hosts = append(hosts, c.HostID)
		}
		if v.Shared != "" {
			hosts = append(hosts, v.Engine)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts), nil
}

// checkMultiattach returns an error if the caller may not give a volume a type with multiattach.
func checkMultiattach(caller policy.Caller, t *volumes.Type) error {
	switch {
	case !t.Multiattach():
		return nil
	case t.Encryption != nil:
		return volumes.Invalid("volume", "The type %s is encrypted and has multiattach (want only one).", t.Name)
	}
	return caller.Authorize(ruleMultiattach, caller.Own())
}

func checkZone(rd state.Reader, t *volumes.Type, zone string) error {
	if zone == "" {
		return nil
	}
	if allowed := t.Zones(); len(allowed) == 0 || slices.Contains(allowed, zone) {
		for store := range volumes.Stores(rd) {
			if store.Zone == zone {
				return nil
			}
		}
	}
	return structs.Errorf(structs.KindInvalid, "Availability zone '%s' is invalid.", zone)
}
