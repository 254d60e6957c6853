package volume

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of attachments.
var (
	RuleCreateAttachment   = Policy.DefineForTarget("volume:attachment_create", member)
	RuleConnectAttachment  = Policy.DefineForTarget("volume:attachment_update", member)
	RuleCompleteAttachment = Policy.DefineForTarget("volume:attachment_complete", member)
	RuleDeleteAttachment   = Policy.DefineForTarget("volume:attachment_delete", member)

	ruleMultiattachBootable = Policy.DefineForTarget("volume:multiattach_bootable_volume", member)
)

var attachmentKind = kind[structs.AttachmentID, volumes.Attachment]{noun: "Volume attachment",
	get: getAttachment, all: allAttachments, ofProject: projectAttachments, newest: newestAttachments,
	created: func(a *volumes.Attachment) structs.Time { return a.CreatedAt },
	owner: func(rd state.Reader, a *volumes.Attachment) policy.Target {
		return Owner(volumes.GetVolume(rd, a.VolumeID))
	}}

// getAttachment and allAttachments leave out the attachments of external volumes, which a cluster has if
// it has used an external service before.
func getAttachment(rd state.Reader, id structs.AttachmentID) *volumes.Attachment {
	if a := volumes.GetAttachment(rd, id); a != nil && !a.External {
		return a
	}
	return nil
}

func allAttachments(rd state.Reader) iter.Seq[*volumes.Attachment] {
	return state.Where(volumes.Attachments(rd), func(a *volumes.Attachment) bool { return !a.External })
}

// smallProject is the number of volumes up to which the attachments of a project are read and sorted. A
// project with more fills a page soon from the attachments of all projects.
const smallProject = 10000

func newestAttachments(rd state.Reader, p *structs.ProjectID, from structs.Time) iter.Seq[*volumes.Attachment] {
	if p != nil && volumes.CountProjectVolumes(rd, *p) <= smallProject {
		return slices.Values(slices.SortedFunc(projectAttachments(rd, *p), func(a, b *volumes.Attachment) int {
			return cmp.Compare(b.CreatedAt, a.CreatedAt)
		}))
	}
	return state.Where(volumes.NewestAttachments(rd, from), func(a *volumes.Attachment) bool {
		return !a.External && (p == nil || volumes.GetVolume(rd, a.VolumeID).ProjectID == *p)
	})
}

func projectAttachments(rd state.Reader, p structs.ProjectID) iter.Seq[*volumes.Attachment] {
	var all []*volumes.Attachment
	for v := range volumes.ProjectVolumes(rd, p) {
		all = slices.AppendSeq(all, volumes.VolumeAttachments(rd, v.ID))
	}
	return slices.Values(all)
}

// ShowAttachment returns an attachment.
func (s *Service) ShowAttachment(ctx context.Context, caller policy.Caller,
	id structs.AttachmentID) (state.Reader, *volumes.Attachment, error) {
	return attachmentKind.find(ctx, s, caller, id, RuleAnyUser)
}

// ListAttachments returns the attachments of a scope.
func (s *Service) ListAttachments(ctx context.Context, caller policy.Caller,
	scope Scope) (state.Reader, []*volumes.Attachment, error) {
	return attachmentKind.list(ctx, s, caller, RuleAnyUser, scope)
}

// NewestAttachments is ListAttachments for a page that begins at a marker.
func (s *Service) NewestAttachments(ctx context.Context, caller policy.Caller, scope Scope,
	marker string) (Newest[volumes.Attachment], error) {
	return attachmentKind.listNewest(ctx, s, caller, RuleAnyUser, scope, marker)
}

// Attachable returns a volume that the caller may attach. The command that attaches it checks its
// status.
func (s *Service) Attachable(ctx context.Context, caller policy.Caller, id structs.VolumeID) (*volumes.Volume, error) {
	v, err := s.volume(ctx, caller, id, RuleCreateAttachment)
	if err == nil && v.Multiattach && v.Bootable && v.Status != volumes.Available {
		err = caller.Authorize(ruleMultiattachBootable, Owner(v))
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}

// Connector describes the host outside the cluster that uses an attachment.
type Connector struct {
	JSON             []byte // as the host has sent it; nil if there is no connector
	HostName, Device string
	ReadOnly         bool
}

// AttachmentSpec describes an attachment that is a record only. Compute attaches volumes to the
// instances of this cluster.
type AttachmentSpec struct {
	VolumeID   structs.VolumeID
	InstanceID structs.InstanceID
	Connector
	Writable bool // refuses a read-only volume
}

// CreateAttachment reserves a volume, and connects it if the spec has a connector.
func (s *Service) CreateAttachment(ctx context.Context, caller policy.Caller,
	spec AttachmentSpec) (*volumes.Attachment, error) {
	if _, err := s.Attachable(ctx, caller, spec.VolumeID); err != nil {
		return nil, err
	}
	if spec.JSON == nil {
		return s.attach(ctx, spec, volumes.AttachmentReserved)
	}
	return s.attach(ctx, spec, volumes.AttachmentAttaching)
}

func (s *Service) attach(ctx context.Context, spec AttachmentSpec,
	status volumes.AttachmentStatus) (*volumes.Attachment, error) {
	return volumes.AttachmentCreate.Propose(ctx, s.core, &volumes.AttachRequest{Writable: spec.Writable, Now: now(),
		Attachment: volumes.Attachment{ID: structs.AttachmentID(nomadlike.NewUUID()), VolumeID: spec.VolumeID,
			InstanceID: spec.InstanceID, Status: status, ReadOnly: spec.ReadOnly, Device: spec.Device,
			HostName: spec.HostName, Connector: spec.JSON}})
}

// ConnectAttachment gives an attachment its connector.
func (s *Service) ConnectAttachment(ctx context.Context, caller policy.Caller, id structs.AttachmentID,
	c Connector) (*volumes.Attachment, error) {
	if _, _, err := attachmentKind.find(ctx, s, caller, id, RuleConnectAttachment); err != nil {
		return nil, err
	}
	return volumes.AttachmentConnect.Propose(ctx, s.core, &volumes.ConnectRequest{ID: id, Connector: c.JSON,
		HostName: c.HostName, Device: c.Device, ReadOnly: c.ReadOnly, Now: now()})
}

// CompleteAttachment records that the volume of an attachment is in use.
func (s *Service) CompleteAttachment(ctx context.Context, caller policy.Caller, id structs.AttachmentID) error {
	if _, _, err := attachmentKind.find(ctx, s, caller, id, RuleCompleteAttachment); err != nil {
		return err
	}
	return propose(ctx, s, volumes.AttachmentConnect, &volumes.ConnectRequest{ID: id, Now: now()})
}

// DeleteAttachment deletes an attachment, and returns the others of its volume.
func (s *Service) DeleteAttachment(ctx context.Context, caller policy.Caller,
	id structs.AttachmentID) ([]*volumes.Attachment, error) {
	_, a, err := attachmentKind.find(ctx, s, caller, id, RuleDeleteAttachment)
	if err != nil {
		return nil, err
	}
	return volumes.AttachmentDelete.Propose(ctx, s.core, &volumes.DetachRequest{Action: action(caller, a.VolumeID),
		AttachmentID: id})
}
