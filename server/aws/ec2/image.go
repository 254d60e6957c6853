package ec2

import (
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/image"
)

var amis = newKind(kind[images.Image]{prefix: "ami", resourceType: "image", errorName: "AMIID", table: "images",
	uuid: func(img *images.Image) string { return string(img.ID) }, lookup: imageByID, visible: seesImage,
	all: func(c *call) iter.Seq[*images.Image] {
		return func(yield func(*images.Image) bool) {
			for img := range images.Images(c.state()) {
				if seesImage(c, img) && imageByID(c, shortID("ami", img.ID)).ID == img.ID && !yield(img) {
					return
				}
			}
		}
	}})

func seesImage(c *call, img *images.Image) bool {
	return (img.ProjectID == c.project || img.ProjectID == "" || forAll(img) ||
		images.ImageShared(c.state(), img, c.project)) &&
		img.DiskFormat != "aki" && img.DiskFormat != "ari" && image.Shows(c.state(), c.caller, img) &&
		!volumes.IsBackupData(c.state(), img)
}

// imageByID returns the oldest visible image with an id, or nil. The id may have the 8 digits that guests read.
func imageByID(c *call, id string) (found *images.Image) {
	digits := strings.TrimPrefix(id, "ami-")
	if len(digits) == 17 {
		return oldestWith(c, "images", digits, func(img *images.Image) string { return string(img.ID) }, seesImage)
	}
	for img := range state.From[images.Image](c.state(), "images", digits+"-0000-0000-0000-000000000000") {
		if !strings.HasPrefix(string(img.ID), digits) {
			break
		}
		if seesImage(c, img) && (found == nil || img.CreateIndex < found.CreateIndex) {
			found = img
		}
	}
	return found
}

// ownImage returns an image of the caller's project.
func ownImage(c *call, id string) (*images.Image, error) {
	img, err := amis.find(c, id)
	if err == nil && img.ProjectID != c.project {
		return nil, aws.Errorf(http.StatusForbidden, "UnauthorizedOperation", "Not authorized for image:%s", id)
	}
	return img, err
}

// imageState is available only if each snapshot of the image is complete and of the image's project. Otherwise
// the code in an image could be given any snapshot of the user who boots it.
func imageState(c *call, img *images.Image) string {
	switch img.Status {
	case images.ImageActive:
	case images.ImageDeactivated:
		return "disabled"
	default:
		if imageFailure(c, img) != nil {
			return "failed"
		}
		return "pending"
	}
	result := "available"
	for _, d := range imageDisks(c, img) {
		switch s := volumes.GetSnapshot(c.state(), d.SnapshotID); {
		case d.SnapshotID == "":
		case s == nil || s.ProjectID != img.ProjectID || s.Status == volumes.Deleting || snapshotState(s) == "error":
			return "failed"
		case snapshotState(s) == "pending":
			result = "pending"
		}
	}
	return result
}

type imageReason struct {
	Code    string `xml:"code" filter:"state-reason-code"`
	Message string `xml:"message" filter:"state-reason-message"`
}

// imageFailure returns why the import into an image has failed, or nil.
func imageFailure(c *call, img *images.Image) *imageReason {
	if i := ec2s.GetImport(c.state(), img.ID); i != nil && i.Failure != "" && !img.HasData() {
		return &imageReason{"Client.InvalidManifest", i.Failure}
	}
	return nil
}

func availableImage(c *call, id string) (*images.Image, error) {
	img, err := amis.find(c, id)
	if err == nil && imageState(c, img) != "available" {
		return nil, refuse("InvalidAMIID.Unavailable", "The image '%s' is %s, not available.", id, imageState(c, img))
	}
	return img, err
}

// guestSystem has the fields that an instance takes from its image.
type guestSystem struct {
	Architecture    string `xml:"architecture" filter:"architecture"`
	Platform        string `xml:"platform,omitempty" filter:"platform"`
	PlatformDetails string `xml:"platformDetails" filter:"platform-details"`
	BootMode        string `xml:"bootMode,omitempty" filter:"boot-mode"`
	KernelID        string `xml:"kernelId,omitempty" filter:"kernel-id"`
	RamdiskID       string `xml:"ramdiskId,omitempty" filter:"ramdisk-id"`
	Virtualization  string `xml:"virtualizationType" filter:"virtualization-type"`
	Hypervisor      string `xml:"hypervisor" filter:"hypervisor"`
	RootDeviceType  string `xml:"rootDeviceType" filter:"root-device-type"`
	RootDeviceName  string `xml:"rootDeviceName" filter:"root-device-name"`
}

func viewGuestSystem(properties map[string]string, rootDevice string, local bool) guestSystem {
	boot := instances.BootImagesOf(properties)
	v := guestSystem{Architecture: ec2s.Architecture(properties), PlatformDetails: "Linux/UNIX",
		BootMode: map[string]string{"uefi": "uefi", "bios": "legacy-bios"}[properties["hw_firmware_type"]],
		KernelID: shortID("aki", boot.Kernel), RamdiskID: shortID("ari", boot.Ramdisk), Virtualization: "hvm",
		Hypervisor:     "xen", // what AWS says of every hypervisor
		RootDeviceType: "ebs", RootDeviceName: rootDevice}
	if properties["os_type"] == "windows" {
		v.Platform, v.PlatformDetails = "windows", "Windows"
	}
	if local {
		v.RootDeviceType = "instance-store"
	}
	return v
}

type imageView struct {
	ID             string         `xml:"imageId" filter:"image-id"`
	Name           string         `xml:"name" filter:"name"`
	Description    string         `xml:"description,omitempty" filter:"description"`
	Location       string         `xml:"imageLocation" filter:"manifest-location"`
	State          string         `xml:"imageState" filter:"state"`
	Reason         *imageReason   `xml:"stateReason"`
	Owner          string         `xml:"imageOwnerId" filter:"owner-id"`
	CreationDate   string         `xml:"creationDate" filter:"creation-date"`
	Public         bool           `xml:"isPublic" filter:"is-public"`
	Type           string         `xml:"imageType" filter:"image-type"`
	ENA            bool           `xml:"enaSupport" filter:"ena-support"`
	SRIOV          string         `xml:"sriovNetSupport,omitempty" filter:"sriov-net-support"`
	SourceInstance string         `xml:"sourceInstanceId,omitempty" filter:"source-instance-id"`
	SourceImage    string         `xml:"sourceImageId,omitempty" filter:"source-image-id"`
	SourceRegion   string         `xml:"sourceImageRegion,omitempty" filter:"source-image-region"`
	Mappings       []imageMapping `xml:"blockDeviceMapping>item"`
	guestSystem
	tagged
}

func viewImage(c *call, img *images.Image) imageView {
	owner, known := ec2s.AccountID(img.ProjectID), ec2s.GetImage(c.state(), img.ID)
	v := imageView{ID: amis.id(img), Name: img.Name, Description: img.Properties["description"],
		Location: owner + "/" + img.Name, State: imageState(c, img), Owner: owner, Type: "machine",
		CreationDate: timestamp(img.CreatedAt), Public: img.Visibility == "public", ENA: known.ENA, SRIOV: known.SRIOV,
		SourceInstance: known.SourceInstance, SourceImage: shortID("ami", known.SourceImage),
		Mappings: viewImageMappings(c, img), Reason: imageFailure(c, img),
		guestSystem: viewGuestSystem(img.Properties, imageDisks(c, img)[0].Device, bootsLocally(img)),
		tagged:      amis.tagsOf(c, img)}
	if v.SourceImage != "" {
		v.SourceRegion = c.Region
	}
	return v
}

type describeImagesInput struct {
	listing
	ImageID, Owner, ExecutableBy       []string
	IncludeDeprecated, IncludeDisabled bool // a hidden image counts as deprecated
}

// lists reports whether the answer includes a visible image. Any member can offer an image to a project, so
// such an image must be accepted or asked for.
func (in *describeImagesInput) lists(c *call, img *images.Image) bool {
	own, public := img.ProjectID == c.project, img.Visibility == "public"
	shared := images.ImageShared(c.state(), img, c.project)
	switch {
	case len(in.Owner) > 0 && !slices.Contains(in.Owner, ec2s.AccountID(img.ProjectID)) &&
		(!own || !slices.Contains(in.Owner, "self")):
		return false
	case len(in.ExecutableBy) > 0 && (!shared || !includesSelf(c, in.ExecutableBy)) &&
		(!public || !slices.Contains(in.ExecutableBy, "all")):
		return false
	case len(in.ImageID) > 0:
		return true
	case img.Hidden && !own && !in.IncludeDeprecated, img.Status == images.ImageDeactivated && !in.IncludeDisabled:
		return false
	}
	return own || public || len(in.Owner)+len(in.ExecutableBy) > 0 ||
		shared && images.GetImageMember(c.state(), img.ID, c.project).Status == images.ImageMemberAccepted
}

type imageList struct {
	Images []imageView `xml:"imagesSet>item"`
	paged
}

func describeImages(c *call, in *describeImagesInput) (out imageList, err error) {
	listed := *amis
	listed.visible = func(c *call, img *images.Image) bool { return in.lists(c, img) }
	if _, err := amis.findAll(c, in.ImageID); err != nil {
		return out, err
	}
	ids := slices.DeleteFunc(slices.Clone(in.ImageID), func(id string) bool { return !in.lists(c, imageByID(c, id)) })
	if len(ids) > 0 || len(in.ImageID) == 0 {
		out.Images, out.paged, err = describe(c, &listed, ids, in.listing, viewImage)
	}
	return out, err
}

type deletedSnapshot struct {
	ID   string `xml:"snapshotId"`
	Code string `xml:"returnCode"`
}

type deregistered struct {
	done
	Snapshots []deletedSnapshot `xml:"deleteSnapshotResultSet>item"`
}

func deregisterImage(c *call, in *struct {
	ImageID                   string `form:",required"`
	DeleteAssociatedSnapshots bool
}) (out deregistered, _ error) {
	img, err := ownImage(c, in.ImageID)
	if err != nil {
		return out, err
	}
	if img.Protected {
		return out, refuse("OperationNotPermitted", "The image '%s' is protected in the Image service.", in.ImageID)
	}
	listed := imageDisks(c, img)
	if out.done, err = result(c.Image.Delete(c.ctx, c.caller, img.ID)); err != nil || !in.DeleteAssociatedSnapshots {
		return out, err
	}
	for _, d := range listed {
		if s := volumes.GetSnapshot(c.state(), d.SnapshotID); s != nil && snapshots.visible(c, s) {
			code := "success"
			if removeSnapshot(c, s) != nil {
				code = "skipped"
			}
			out.Snapshots = append(out.Snapshots, deletedSnapshot{snapshots.id(s), code})
		}
	}
	return out, nil
}

func init() {
	read("DescribeImages", image.RuleList, describeImages).
		differs("Community images, and shared ones that the project has not accepted in the Image service, are " +
			"listed only by id, `Owner` or `ExecutableBy`. No owner has an alias. The root mapping of an " +
			"uploaded or imported image has no `SnapshotId`, because its data is no snapshot.")
	write("DeregisterImage", image.RuleDelete, deregisterImage)
}
