package ec2

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
)

type launchPermission struct {
	Group  string `xml:"group,omitempty"`
	UserID string `xml:"userId,omitempty"`
}

// forAll reports whether every project may launch an image.
func forAll(img *images.Image) bool {
	return img.Visibility == "public" || img.Visibility == "community"
}

func describeImageAttribute(c *call, in *struct {
	ImageID, Attribute string `form:",required"`
}) (out oneAttribute, _ error) {
	img, err := ownImage(c, in.ImageID)
	if err != nil {
		return out, err
	}
	v := viewImage(c, img)
	out = oneAttribute{idName: "imageId", id: v.ID, name: in.Attribute}
	text, ok := map[string]string{"description": v.Description, "kernel": v.KernelID, "ramdisk": v.RamdiskID,
		"sriovNetSupport": v.SRIOV, "bootMode": v.BootMode, "productCodes": "", "tpmSupport": "", "uefiData": "",
		"lastLaunchedTime": "", "imdsSupport": ""}[in.Attribute]
	switch {
	case ok:
		out.value = textAttribute{text}
	case in.Attribute == "deregistrationProtection":
		out.value = textAttribute{map[bool]string{true: "enabled-without-cooldown", false: "disabled"}[img.Protected]}
	case in.Attribute == "blockDeviceMapping":
		out.value = itemList[imageMapping]{v.Mappings}
	case in.Attribute == "launchPermission":
		var all []launchPermission
		if forAll(img) {
			all = append(all, launchPermission{Group: "all"})
		}
		for m := range images.ImageMembers(c.state(), img.ID) {
			if images.ImageShared(c.state(), img, m.ProjectID) {
				all = append(all, launchPermission{UserID: ec2s.AccountID(m.ProjectID)})
			}
		}
		out.value = itemList[launchPermission]{all}
	default:
		err = unknownAttribute(in.Attribute)
	}
	return out, err
}

type modifyImageInput struct {
	ImageID              string `form:",required"`
	Description          *textAttribute
	LaunchPermission     struct{ Add, Remove []launchPermission }
	Attribute            string `lacks:"imdsSupport|productCodes"`
	Value, OperationType string
	UserID, UserGroup    []string
}

// normalize turns the older form of the parameters into Description and LaunchPermission.
func (in modifyImageInput) normalize() (*modifyImageInput, error) {
	var listed []launchPermission
	for _, id := range in.UserID {
		listed = append(listed, launchPermission{UserID: id})
	}
	for _, group := range in.UserGroup {
		listed = append(listed, launchPermission{Group: group})
	}
	switch p := &in.LaunchPermission; {
	case in.Attribute != "" && in.Attribute != "description" && in.Attribute != "launchPermission":
		return nil, unknownAttribute(in.Attribute)
	case in.Value != "" && in.Attribute != "description":
		return nil, combination("Value is only for the attribute description.")
	case in.Value != "" && in.Description != nil && in.Value != in.Description.Value:
		return nil, combination("Value and Description differ.")
	case in.Attribute == "description" && in.Description == nil && len(listed) > 0:
		return nil, combination("UserId and UserGroup are only for the attribute launchPermission.")
	case in.Attribute == "description" && in.Description == nil:
		in.Description = &textAttribute{in.Value}
	case in.OperationType == "add":
		p.Add = slices.Concat(p.Add, listed)
	case in.OperationType == "remove":
		p.Remove = slices.Concat(p.Remove, listed)
	}
	add, remove := in.LaunchPermission.Add, in.LaunchPermission.Remove
	for _, p := range slices.Concat(listed, add) { // Packer sends both forms
		added, removed := slices.Contains(add, p), slices.Contains(remove, p)
		switch {
		case added && removed:
			return nil, combination("The permission for %s is both added and removed.", p.Group+p.UserID)
		case !added && !removed && in.OperationType != "":
			return nil, invalid("Invalid OperationType %q (want add or remove).", in.OperationType)
		case !added && !removed:
			return nil, missing("OperationType")
		}
	}
	if in.Description == nil && len(add)+len(remove) == 0 {
		return nil, combination("No attributes specified.")
	}
	return &in, nil
}

// project returns the only project with the account id of a permission, or "" for the group all.
func (p launchPermission) project(accounts map[string][]structs.ProjectID) (structs.ProjectID, error) {
	if p.Group == "all" && p.UserID == "" {
		return "", nil
	}
	found := accounts[p.UserID]
	if len(found) != 1 || p.Group != "" {
		return "", refuse("InvalidAMIAttributeItemValue", "Invalid attribute item value %q (want the group all or "+
			"the id of an account).", p.Group+p.UserID)
	}
	return found[0], nil
}

// launchPermissions returns who may launch an image after a change: projects, and "" for all.
func launchPermissions(c *call, img *images.Image, add, remove []launchPermission) (map[structs.ProjectID]bool, error) {
	allowed := map[structs.ProjectID]bool{"": forAll(img)}
	for m := range images.ImageMembers(c.state(), img.ID) {
		allowed[m.ProjectID] = img.Visibility == "shared"
	}
	accounts := map[string][]structs.ProjectID{}
	for project := range identities.Projects(c.state()) {
		id := ec2s.AccountID(project.ID)
		accounts[id] = append(accounts[id], project.ID)
	}
	for i, p := range slices.Concat(remove, add) {
		project, err := p.project(accounts)
		if err != nil {
			return nil, err
		}
		allowed[project] = i >= len(remove)
	}
	if len(add) > 0 && slices.ContainsFunc(imageDisks(c, img), func(d ec2s.Disk) bool { return d.SnapshotID != "" }) {
		return nil, unsupported("An image that has snapshots cannot be shared, because snapshots cannot.")
	}
	return allowed, nil
}

func modifyImageAttribute(c *call, given *modifyImageInput) (done, error) {
	img, findErr := ownImage(c, given.ImageID)
	in, err := given.normalize()
	if err := cmp.Or(findErr, err); err != nil {
		return done{}, err
	}
	add, remove := in.LaunchPermission.Add, in.LaunchPermission.Remove
	allowed, err := launchPermissions(c, img, add, remove)
	if err != nil {
		return done{}, err
	}
	var changes []image.Change
	if in.Description != nil {
		if err := checkDescription(in.Description.Value); err != nil {
			return done{}, err
		}
		changes = append(changes, image.Change{Op: image.Add, Name: "description", Value: in.Description.Value})
	}
	visibility := img.Visibility
	if slices.Contains(add, launchPermission{Group: "all"}) {
		visibility = "public"
	} else if !allowed[""] && (len(add) > 0 || forAll(img)) {
		visibility = "shared"
	}
	if visibility != img.Visibility {
		changes = append(changes, image.Change{Op: image.Add, Name: "visibility", Value: visibility})
	}
	if _, err := c.Image.Update(c.ctx, c.caller, img.ID, changes); err != nil || visibility != "shared" {
		return result(err)
	}
	for _, project := range slices.Sorted(maps.Keys(allowed)) {
		switch member := images.GetImageMember(c.state(), img.ID, project) != nil; {
		case err != nil:
		case allowed[project] && !member:
			_, err = c.Image.AddMember(c.ctx, c.caller, img.ID, project)
		case !allowed[project] && member:
			err = c.Image.RemoveMember(c.ctx, c.caller, img.ID, project)
		}
	}
	return result(err)
}

func init() {
	read("DescribeImageAttribute", image.RuleList, describeImageAttribute)
	write("ModifyImageAttribute", image.RuleModify, modifyImageAttribute).
		differs("The group `all` makes an image public, which needs an administrator and ends its other " +
			"permissions. A community image has this group, too. An image that has snapshots cannot be shared.")
}
