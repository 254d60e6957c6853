package image

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// CopyFrom creates an image with the id, name and properties of one in another region, and begins to import its
// data. If this region has that data under the id, or is importing it, it does nothing, unless opens says so.
// Another image with the id is KindConflict.
func (s *Service) CopyFrom(ctx context.Context, caller policy.Caller, region string, id structs.ImageID) error {
	from, err := s.remote(caller, region)
	if err != nil {
		return err
	}
	source, err := from.describe(ctx, string(id))
	if err != nil {
		return err
	}
	request, _ := json.Marshal(map[string]any{"method": map[string]any{"name": images.ImportRegion,
		"glance_region": region, "glance_image_id": source.ID}}) // it has only texts
	for try := 0; try < 4; try++ { // a conflict is a step that a concurrent copy has taken
		var rd state.Reader
		if rd, err = s.core.Read(ctx); err != nil {
			return err
		}
		have, want := images.GetImage(rd, source.ID), copyFor(rd, caller, source)
		if caller.IsAdmin() && opens(have, want) {
			return s.openCopy(ctx, caller, want)
		}
		if err := checkCopy(rd, caller, have, source); err != nil || have != nil && have.Status != images.ImageQueued {
			return err
		}
		actor := copier(caller, want)
		if have == nil {
			_, err = s.Create(ctx, actor, want.ID, attributesOf(want))
		}
		if err == nil {
			err = s.Import(ctx, actor, want.ID, ImportSpec{Method: images.ImportRegion, Region: region,
				AllMustSucceed: true, Request: string(request), source: source})
		}
		if !structs.IsKind(err, structs.KindConflict) {
			break
		}
	}
	return err
}

// copyFor returns the image that a caller's copy of source becomes. An image for all projects keeps its owner, because
// a private copy would take its id from all others.
func copyFor(rd state.Reader, caller policy.Caller, source *images.Image) *images.Image {
	i := source.Copy()
	have := images.GetImage(rd, source.ID)
	switch {
	case caller.IsAdmin():
	case !forAll(source), have != nil && !forAll(have):
		i.ProjectID, i.Visibility = caller.ProjectID, "private"
	case hasNamesake(rd, source): // a member must not make a name ambiguous for others
		i.Visibility = "community"
	}
	return i
}

func hasNamesake(rd state.Reader, of *images.Image) bool {
	for i := range images.Images(rd) {
		if i.Name == of.Name && i.ID != of.ID && i.Visibility == "public" {
			return true
		}
	}
	return false
}

// copier returns the caller with the rights to create a copy. Whoever may create images may copy a public or
// community image: its data and all its attributes come from the region that has published it.
func copier(caller policy.Caller, want *images.Image) policy.Caller {
	if forAll(want) && !caller.IsAdmin() && authorizeCreate(access{caller}, nil) == nil {
		caller.Roles, caller.Rules = []string{"admin", "member", "reader"}, nil
	}
	return caller
}

func attributesOf(i *images.Image) map[string]any {
	all := map[string]any{"name": i.Name, "owner": string(i.ProjectID), "visibility": i.Visibility, "tags": i.Tags,
		"min_disk": i.MinDiskGiB, "min_ram": i.MinMemoryMiB, "os_hidden": i.Hidden, "disk_format": i.DiskFormat,
		"container_format": i.ContainerFormat}
	for name, value := range i.Properties {
		all[name] = value
	}
	return all
}

// reach orders the visibilities by the projects that can use an image.
var reach = map[string]int{"private": 0, "shared": 1, "community": 2, "public": 3}

func forAll(i *images.Image) bool { return reach[i.Visibility] >= reach["community"] }

// opens reports whether have, which may be nil, has the data of want, and would reach more projects with its owner and
// visibility and lose none.
func opens(have, want *images.Image) bool {
	return have != nil && have.HasData() && have.SHA512 == want.SHA512 && have.DiskFormat == want.DiskFormat &&
		have.ContainerFormat == want.ContainerFormat && reach[want.Visibility] > reach[have.Visibility] &&
		(have.ProjectID == want.ProjectID || forAll(want))
}

// openCopy gives an existing copy the owner and visibility of want. One of another project also gets the other
// attributes, because that project could have set a kernel of its own, for example.
func (s *Service) openCopy(ctx context.Context, caller policy.Caller, want *images.Image) error {
	_, err := s.edit(ctx, caller, RuleModify, want.ID, noImage(want.ID), func(i *images.Image) error {
		if !opens(i, want) {
			return errUnchanged
		}
		if i.ProjectID != want.ProjectID {
			i.ProjectID, i.Name, i.Tags, i.Hidden = want.ProjectID, want.Name, want.Tags, want.Hidden
			i.MinDiskGiB, i.MinMemoryMiB, i.Protected = want.MinDiskGiB, want.MinMemoryMiB, false
			maps.DeleteFunc(i.Properties, func(name, _ string) bool { return IsProperty(name) })
			for name, value := range want.Properties {
				i.SetProperty(name, value)
			}
		}
		return apply(access{caller}, i, Change{Op: Replace, Name: "visibility", Value: want.Visibility})
	})
	return err
}

// checkCopy returns KindConflict unless have is nil, the caller's copy of source, or an unfinished one. An image
// without data must have the right owner: otherwise a project could take the id in advance, and would get the data.
func checkCopy(rd state.Reader, caller policy.Caller, have, source *images.Image) error {
	if have == nil {
		return nil
	}
	task, want, own := images.GetImageTask(rd, have.TaskID), copyFor(rd, caller, source), regions.Own(rd)
	serves := have.HasData() && (forAll(have) || have.ProjectID == "" || images.ImageShared(rd, have, want.ProjectID))
	switch {
	case !Shows(rd, caller, have) || have.ProjectID != want.ProjectID && !serves:
		remedy := "That project or an administrator can delete it."
		if forAll(source) && opens(have, source) {
			remedy = fmt.Sprintf("An administrator opens it to all with `kilonova image copy -to %s %s`.", own, want.ID)
		}
		return conflict("In region %s, an image of another project has the id %s. %s", own, want.ID, remedy)
	case have.HasData() && have.SHA512 == want.SHA512, have.Status == images.ImageQueued,
		task != nil && task.Source != nil && task.Source.SHA512 == want.SHA512:
		return nil
	}
	return conflict("In region %s, an image with other data has the id %s.", own, want.ID)
}

// PlanCopy returns the image that CopyFrom would make of one with a name or id in another region. It returns nil if
// that region has no such image, or if CopyFrom would do nothing.
func (s *Service) PlanCopy(ctx context.Context, caller policy.Caller, region, name string) (*images.Image, error) {
	from, err := s.remote(caller, region)
	if err != nil {
		return nil, err
	}
	source, err := from.find(ctx, name)
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	have, want := images.GetImage(rd, source.ID), copyFor(rd, caller, source)
	if !caller.IsAdmin() || !opens(have, want) {
		if err := checkCopy(rd, caller, have, source); err != nil || have != nil && have.HasData() {
			return nil, err
		}
	}
	return want, authorizeCreate(access{copier(caller, want)}, attributesOf(want))
}

type assumedKey struct{}

// Assume returns a context in which Show and All also return the results of PlanCopy to callers who would see
// them. It is for plans, which change nothing.
func Assume(ctx context.Context, copies []*images.Image) context.Context {
	return context.WithValue(ctx, assumedKey{}, copies)
}

func assumed(ctx context.Context) []*images.Image {
	copies, _ := ctx.Value(assumedKey{}).([]*images.Image)
	return copies
}
