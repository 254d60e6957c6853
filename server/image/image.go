package image

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Show returns an image that the caller may know of, and may build instances from. As in Nova,
// building needs only get_image: the servers send the data to hosts themselves, so download_image
// applies to downloads through the Image API alone.
func (s *Service) Show(ctx context.Context, caller policy.Caller, id structs.ImageID) (*images.Image, error) {
	for _, i := range assumed(ctx) {
		if i.ID == id && Shows(s.core.Stale(), caller, i) {
			return i, nil
		}
	}
	_, i, err := s.find(ctx, caller, RuleShow, id, noImage(id))
	return i, err
}

// find returns an image that a rule allows the caller to act on, and the state that it was read
// from. The error is missing if the caller may not know of the image.
func (s *Service) find(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.ImageID,
	missing error) (state.Reader, *images.Image, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	i := images.GetImage(rd, id)
	if err := (access{caller}).authorize(rd, rule, i, missing); err != nil {
		return nil, nil, err
	}
	return rd, i, nil
}

// ListQuery selects a page of a list of images.
type ListQuery struct {
	Match func(*images.Image) bool // filters; nil matches all images
	// MemberStatus selects the images of other projects by the status that the caller's project has
	// given to them; "all" is any, "" is accepted.
	MemberStatus images.ImageMemberStatus
	Compare      func(a, b *images.Image) int // order; must be total
	Marker       structs.ImageID              // last image of the previous page; "" is the first page
	Limit        int                          // images per page
}

// List returns a page of the images that the caller may list.
func (s *Service) List(ctx context.Context, caller policy.Caller, q ListQuery) ([]*images.Image, error) {
	a := access{caller}
	if !a.Can(RuleList, a.Own()) {
		return nil, notAuthorized(RuleList)
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	var marker *images.Image
	if q.Marker != "" {
		if marker = images.GetImage(rd, q.Marker); !a.visible(rd, marker) {
			return nil, invalid("No image found with ID %s", q.Marker)
		}
	}
	status := cmp.Or(q.MemberStatus, images.ImageMemberAccepted)
	match := func(i *images.Image) bool { return (q.Match == nil || q.Match(i)) && a.listed(rd, i, status) }
	found := paging.Query[*images.Image]{Match: match, Compare: q.Compare, Marker: marker, Limit: q.Limit}.
		Page(state.Until(ctx, images.Images(rd)))
	if err := state.Interrupted(ctx); err != nil {
		return nil, err
	}
	return found, nil
}

// InDefaultList reports whether a project's lists include an image unless they ask for a
// visibility: they leave out the community images of other projects.
func InDefaultList(project structs.ProjectID, i *images.Image) bool {
	return i.Visibility != "community" || project != "" && i.ProjectID == project
}

// All returns the images of a list without filters and pages, newest first, for Compute's list of
// images. It includes the image named also if the caller may know of it.
func (s *Service) All(ctx context.Context, caller policy.Caller, also structs.ImageID) (iter.Seq[*images.Image],
	error) {
	a := access{caller}
	if !a.Can(RuleList, a.Own()) {
		return nil, notAuthorized(RuleList)
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return func(yield func(*images.Image) bool) {
		offer := func(i *images.Image) bool {
			found := !i.Hidden && InDefaultList(caller.ProjectID, i) && a.listed(rd, i, images.ImageMemberAccepted) ||
				i.ID == also && a.visible(rd, i) && a.mayShow(i)
			return !found || yield(i)
		}
		for _, i := range assumed(ctx) {
			if !offer(i) {
				return
			}
		}
		images.Images(rd)(offer)
	}, nil
}

// Create creates an image without data. attributes has attributes and properties by their names in
// the API; see Change.Value for their types. Without an owner the image belongs to the caller's
// project. id may be "".
func (s *Service) Create(ctx context.Context, caller policy.Caller, id structs.ImageID,
	attributes map[string]any) (*images.Image, error) {
	now := structs.TimeOf(time.Now())
	i := &images.Image{ID: cmp.Or(id, structs.ImageID(nomadlike.NewUUID())), Status: images.ImageQueued,
		Visibility: "shared", ProjectID: caller.ProjectID, CreatedAt: now, UpdatedAt: now}
	if err := authorizeCreate(access{caller}, attributes); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		if err := set(i, name, attributes[name]); err != nil {
			return nil, err
		}
	}
	if err := s.checkLimits(&images.Image{}, i); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	_, err = images.ImageCreate.Propose(ctx, s.core, &images.ImageCreateRequest{
		Image: *i, Limits: s.limits(rd, i.ProjectID)})
	if err != nil {
		return nil, err
	}
	return i, nil
}

// authorizeCreate checks that the caller may create an image for its owner and with its visibility.
func authorizeCreate(a access, attributes map[string]any) error {
	proposed := images.Image{ProjectID: a.ProjectID, Visibility: "private"}
	for _, name := range []string{"owner", "visibility"} {
		if value, given := attributes[name]; given {
			if err := set(&proposed, name, value); err != nil {
				return err
			}
		}
	}
	if err := a.allow(RuleAdd, &proposed); err != nil {
		if proposed.ProjectID != a.ProjectID {
			return forbidden("You are not permitted to create images owned by '%s'", cmp.Or(proposed.ProjectID, "None"))
		}
		return err
	}
	return a.allowVisibility(&proposed, proposed.Visibility)
}

// AuthorizeSnapshot authorizes an image whose data a host is going to make, and removes the
// properties that clients may not write. The operation that makes the data writes the record.
func (s *Service) AuthorizeSnapshot(caller policy.Caller, i *images.Image) error {
	a := access{caller}
	if err := cmp.Or(a.allow(RuleAdd, i), a.allowVisibility(i, i.Visibility)); err != nil {
		return err
	}
	maps.DeleteFunc(i.Properties, func(name, _ string) bool { return !IsProperty(name) })
	return nil
}

// Delete deletes an image. Its data is removed once no image refers to it. The error is of
// KindForbidden if the image is protected, and of KindConflict if it is the only disk of an instance.
func (s *Service) Delete(ctx context.Context, caller policy.Caller, id structs.ImageID) error {
	missing := notFound("Failed to find image %s to delete", id)
	rd, i, err := s.find(ctx, caller, RuleDelete, id, missing)
	if err != nil {
		return err
	}
	// The state machine checks this too, once the cluster has reached fsm.FormatVersions.
	if err := instances.CheckImageDelete(rd, i.ID); err != nil {
		return err
	}
	_, err = images.ImageDelete.Propose(ctx, s.core, &images.ImageDeleteRequest{ID: id})
	if structs.IsKind(err, structs.KindNotFound) {
		return missing
	}
	return err
}

// limits returns the limits of a project's images.
func (s *Service) limits(rd state.Reader, p structs.ProjectID) images.ImageLimits {
	return images.GetImageLimits(rd, p, s.opts.Limits)
}

// Usage returns what the images of the caller's project use, and its limits.
func (s *Service) Usage(ctx context.Context, caller policy.Caller) (images.ImageUsage, images.ImageLimits, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	used, p := images.ImageUsage{}, caller.ProjectID
	if p != "" {
		used = images.GetImageUsage(rd, p)
	}
	return used, s.limits(rd, p), nil
}
