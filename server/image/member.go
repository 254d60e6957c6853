package image

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// findShared returns an image that has members, and the state that it was read from. The error is
// unshared if the caller may know of the image but it is not shared. No rule for members is applied
// yet.
func (s *Service) findShared(ctx context.Context, a access, id structs.ImageID, unshared error) (state.Reader,
	*images.Image, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	i := images.GetImage(rd, id)
	switch {
	case !a.visible(rd, i) || !a.mayShow(i):
		return nil, nil, notFound("Image %s not found.", id)
	case i.Visibility != "shared":
		return nil, nil, unshared
	}
	return rd, i, nil
}

// member returns a member of a shared image. The owner of the image sees all members, a member only
// itself.
func (a access) member(rd state.Reader, i *images.Image, project structs.ProjectID) (*images.ImageMember, error) {
	if err := a.allow(RuleMemberShow, i); err != nil {
		return nil, err
	}
	m := images.GetImageMember(rd, i.ID, project)
	if m == nil || !a.seesMember(i, m) {
		return nil, notFound("%s not found in the member list of the image %s.", project, i.ID)
	}
	return m, nil
}

func (a access) seesMember(i *images.Image, m *images.ImageMember) bool {
	return a.IsAdmin() || a.ProjectID != "" && (a.ProjectID == i.ProjectID || a.ProjectID == m.ProjectID)
}

// Members returns the members of a shared image that the caller may know of.
func (s *Service) Members(ctx context.Context, caller policy.Caller, id structs.ImageID) ([]*images.ImageMember,
	error) {
	a := access{caller}
	rd, i, err := s.findShared(ctx, a, id,
		forbidden("Not allowed to list members for image %s: Only shared images have members.", id))
	if err != nil {
		return nil, err
	}
	if err := a.allow(RuleMemberList, i); err != nil {
		return nil, err
	}
	var members []*images.ImageMember
	if a.Can(RuleMemberShow, a.target(i)) {
		for m := range images.ImageMembers(rd, i.ID) {
			if a.seesMember(i, m) {
				members = append(members, m)
			}
		}
	}
	return members, nil
}

// Member returns a member of a shared image. As in Glance, an unauthorized caller gets an error of
// KindNotFound.
func (s *Service) Member(ctx context.Context, caller policy.Caller, id structs.ImageID,
	project structs.ProjectID) (*images.ImageMember, error) {
	a := access{caller}
	rd, i, err := s.findShared(ctx, a, id, notFound("Only shared images have members."))
	if err != nil {
		return nil, err
	}
	m, err := a.member(rd, i, project)
	if structs.IsKind(err, structs.KindForbidden) {
		return nil, notFound("%s", err)
	}
	return m, err
}

// AddMember shares an image with a project.
func (s *Service) AddMember(ctx context.Context, caller policy.Caller, id structs.ImageID,
	project structs.ProjectID) (*images.ImageMember, error) {
	a := access{caller}
	_, i, err := s.findShared(ctx, a, id, forbidden("Not allowed to create members for image %s.", id))
	if err != nil {
		return nil, err
	}
	if err := a.allow(RuleMemberAdd, i); err != nil {
		return nil, err
	}
	return images.ImageMemberAdd.Propose(ctx, s.core, &images.ImageMemberAddRequest{
		ImageID: i.ID, ProjectID: project, Max: s.opts.MaxMembers, Now: structs.TimeOf(time.Now())})
}

// SetMember records whether a project accepts an image that is shared with it.
func (s *Service) SetMember(ctx context.Context, caller policy.Caller, id structs.ImageID, project structs.ProjectID,
	status images.ImageMemberStatus) (*images.ImageMember, error) {
	if err := s.authorizeMember(ctx, caller, RuleMemberSet, "update", id, project); err != nil {
		return nil, err
	}
	switch status {
	case images.ImageMemberPending, images.ImageMemberAccepted, images.ImageMemberRejected:
	default:
		return nil, invalid(`Incorrect request: Status must be "pending", "accepted" or "rejected".`)
	}
	return images.ImageMemberSet.Propose(ctx, s.core, &images.ImageMemberSetRequest{
		ImageID: id, ProjectID: project, Status: status, Now: structs.TimeOf(time.Now())})
}

// RemoveMember ends the sharing of an image with a project.
func (s *Service) RemoveMember(ctx context.Context, caller policy.Caller, id structs.ImageID,
	project structs.ProjectID) error {
	if err := s.authorizeMember(ctx, caller, RuleMemberRemove, "delete", id, project); err != nil {
		return err
	}
	_, err := images.ImageMemberRemove.Propose(ctx, s.core, &images.ImageMemberRemoveRequest{
		ImageID: id, ProjectID: project})
	return err
}

// authorizeMember checks that an image has the member and that a rule allows the caller to change
// it. verb is for the error if the image is not shared.
func (s *Service) authorizeMember(ctx context.Context, caller policy.Caller, rule *policy.Rule, verb string,
	id structs.ImageID, project structs.ProjectID) error {
	a := access{caller}
	rd, i, err := s.findShared(ctx, a, id, forbidden("Not allowed to %s members for image %s.", verb, id))
	if err != nil {
		return err
	}
	if _, err := a.member(rd, i, project); err != nil {
		return err
	}
	return a.allow(rule, i)
}
