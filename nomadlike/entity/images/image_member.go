package images

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImageMemberStatus is what a project says to an image that is shared with it; the words are
// Glance's.
type ImageMemberStatus string

// Statuses of members.
const (
	ImageMemberPending  ImageMemberStatus = "pending"
	ImageMemberAccepted ImageMemberStatus = "accepted" // the image is in the project's lists
	ImageMemberRejected ImageMemberStatus = "rejected"
)

// ImageMember is a project that an image is shared with. It counts while the image's visibility is
// shared.
type ImageMember struct {
	structs.Meta
	ImageID   structs.ImageID   `codec:"i"`
	ProjectID structs.ProjectID `codec:"p"`
	Status    ImageMemberStatus `codec:"s"`
	CreatedAt structs.Time      `codec:"created"`
	UpdatedAt structs.Time      `codec:"updated"`
}

// ImageMemberAddRequest shares an image with a project, which is asked first: the member is
// pending. KindNotFound: there is no such image; KindForbidden: its visibility is not shared;
// KindTooLarge: it has as many members as it may have; KindConflict: the project is a member.
type ImageMemberAddRequest struct {
	ImageID   structs.ImageID   `codec:"i"`
	ProjectID structs.ProjectID `codec:"p"`
	Max       int               `codec:"max"` // members that the image may have; below 0 there is no bound
	Now       structs.Time      `codec:"now"`
}

// ImageMemberSetRequest writes what a member says: KindNotFound when it is none.
type ImageMemberSetRequest struct {
	ImageID   structs.ImageID   `codec:"i"`
	ProjectID structs.ProjectID `codec:"p"`
	Status    ImageMemberStatus `codec:"s"`
	Now       structs.Time      `codec:"now"`
}

// ImageMemberRemoveRequest ends the sharing of an image with a project: KindNotFound when it is no
// member.
type ImageMemberRemoveRequest struct {
	ImageID   structs.ImageID   `codec:"i"`
	ProjectID structs.ProjectID `codec:"p"`
}

var imageMemberTable = state.NewTable("image_members", func(v *ImageMember) []string {
	return []string{string(v.ImageID), string(v.ProjectID)}
})

// GetImageMember returns a project's membership of an image, or nil.
func GetImageMember(r state.Reader, id structs.ImageID, p structs.ProjectID) *ImageMember {
	return imageMemberTable.Get(r, string(id), string(p))
}

// ImageMembers iterates over the members of an image by project.
func ImageMembers(r state.Reader, id structs.ImageID) iter.Seq[*ImageMember] {
	return imageMemberTable.Scan(r, "id", string(id))
}

// ImageShared reports whether an image is shared with a project, whatever that says to it.
func ImageShared(r state.Reader, i *Image, p structs.ProjectID) bool {
	return i.Visibility == "shared" && p != "" && GetImageMember(r, i.ID, p) != nil
}

// PutImageMember writes a member.
func PutImageMember(t *state.Txn, v *ImageMember) { imageMemberTable.Put(t, v) }

// DeleteImageMember removes a member and returns it, or nil.
func DeleteImageMember(t *state.Txn, id structs.ImageID, p structs.ProjectID) *ImageMember {
	return imageMemberTable.Delete(t, string(id), string(p))
}

// ImageMemberAdd shares an image with a project.
var ImageMemberAdd = fsm.RegisterOnce(56, "image-member-add",
	func(tx *state.Txn, r *ImageMemberAddRequest) (*ImageMember, error) {
		i := GetImage(tx, r.ImageID)
		switch {
		case i == nil:
			return nil, structs.Errorf(structs.KindNotFound, "Image %s not found.", r.ImageID)
		case i.Visibility != "shared":
			return nil, structs.Errorf(structs.KindForbidden, "Not allowed to create members for image %s.", r.ImageID)
		}
		count := 1
		for range ImageMembers(tx, r.ImageID) {
			count++
		}
		switch {
		case r.Max >= 0 && count > r.Max:
			return nil, structs.Errorf(structs.KindTooLarge,
				"Image member limit exceeded for image %s: The limit has been exceeded on the number of allowed "+
					"image members for this image. "+
					"Attempted: %d, Maximum: %d:", r.ImageID, count, r.Max)
		case GetImageMember(tx, r.ImageID, r.ProjectID) != nil:
			return nil, structs.Errorf(structs.KindConflict, "Member %s is duplicated for image %s", r.ProjectID,
				r.ImageID)
		}
		m := &ImageMember{ImageID: r.ImageID, ProjectID: r.ProjectID, Status: ImageMemberPending, CreatedAt: r.Now,
			UpdatedAt: r.Now}
		PutImageMember(tx, m)
		return m, nil
	})

// ImageMemberSet writes what a member says to an image.
var ImageMemberSet = fsm.RegisterOnce(57, "image-member-set",
	func(tx *state.Txn, r *ImageMemberSetRequest) (*ImageMember, error) {
		old := GetImageMember(tx, r.ImageID, r.ProjectID)
		if old == nil {
			return nil, noImageMember(r.ImageID, r.ProjectID)
		}
		m := *old
		m.Status, m.UpdatedAt = r.Status, r.Now
		PutImageMember(tx, &m)
		return &m, nil
	})

// ImageMemberRemove ends the sharing of an image with a project.
var ImageMemberRemove = fsm.RegisterOnce(58, "image-member-remove",
	func(tx *state.Txn, r *ImageMemberRemoveRequest) (fsm.None, error) {
		if DeleteImageMember(tx, r.ImageID, r.ProjectID) == nil {
			return fsm.None{}, noImageMember(r.ImageID, r.ProjectID)
		}
		return fsm.None{}, nil
	})

func noImageMember(id structs.ImageID, p structs.ProjectID) error {
	return structs.Errorf(structs.KindNotFound, "%s not found in the member list of the image %s.", p, id)
}
