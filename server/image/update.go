package image

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Op is what a Change does.
type Op string

// The operations.
const (
	Add     Op = "add" // also replaces the value, unless Change.IfAbsent
	Replace Op = "replace"
	Remove  Op = "remove" // properties only
)

// Change changes an attribute or a property of an image.
type Change struct {
	Op   Op
	Name string // of the attribute in the API, such as min_disk, or of the property
	// Value is an int64 (min_disk, min_ram), a bool (protected, os_hidden), a []string (tags) or a
	// string. nil is null: it empties an attribute and removes a property.
	Value    any
	IfAbsent bool // Add fails if the image has the attribute or property
}

// Update makes all changes to an image, or none, and returns the image.
func (s *Service) Update(ctx context.Context, caller policy.Caller, id structs.ImageID,
	changes []Change) (*images.Image, error) {
	return s.edit(ctx, caller, RuleModify, id, noImage(id), func(i *images.Image) error {
		if len(changes) == 0 {
			return errUnchanged
		}
		old := i.Copy()
		for _, c := range changes {
			if err := apply(access{caller}, i, c); err != nil {
				return err
			}
		}
		return s.checkLimits(old, i)
	})
}

// ChangeProperties lets change edit the properties of an image. change is called again if the image
// changed meanwhile.
func (s *Service) ChangeProperties(ctx context.Context, caller policy.Caller, id structs.ImageID,
	change func(map[string]string) error) error {
	_, err := s.edit(ctx, caller, RuleModify, id, noImage(id), func(i *images.Image) error {
		old := i.Copy()
		if i.Properties == nil {
			i.Properties = map[string]string{}
		}
		if err := change(i.Properties); err != nil {
			return err
		}
		if err := CheckPropertyNames(old.Properties, i.Properties); err != nil {
			return err
		}
		return s.checkLimits(old, i)
	})
	return err
}

// apply makes one change if the image's state and the caller's roles permit it.
func apply(a access, i *images.Image, c Change) error {
	_, isProperty := i.Properties[c.Name]
	exists := isAttribute(c.Name) || isProperty
	switch {
	case c.Name == "locations":
		return refuseLocations(a, i, c)
	case c.Op == Add && c.IfAbsent && exists:
		return conflict("Property %s already present.", c.Name)
	case c.Op != Add && !exists:
		return conflict("Property %s does not exist.", c.Name)
	case c.Op == Remove && !isProperty:
		return forbidden("Property %s may not be removed.", c.Name)
	case c.Op == Remove:
		delete(i.Properties, c.Name)
		return nil
	}
	value, _ := c.Value.(string)
	switch c.Name {
	case "visibility":
		if err := a.allowVisibility(i, value); err != nil {
			return err
		}
	case "owner":
		if !a.IsAdmin() {
			return forbidden("Owner can't be updated by non admin.")
		}
	case "disk_format", "container_format":
		old := i.DiskFormat
		if c.Name == "container_format" {
			old = i.ContainerFormat
		}
		if i.Status != images.ImageQueued && value != old {
			return forbidden("Attribute %s can be only replaced for a queued image.", c.Name)
		}
	}
	return set(i, c.Name, c.Value)
}

// refuseLocations returns the error for a change of the locations of the data. Glance refuses it
// while show_multiple_locations is off, which is the default.
func refuseLocations(a access, i *images.Image, c Change) error {
	rule, verb := ruleSetLocation, map[Op]string{Add: "add", Replace: "update", Remove: "remove"}[c.Op]
	if c.Op == Remove {
		rule = ruleDeleteLocation
	}
	if list, ok := c.Value.([]any); c.Op == Replace && ok && len(list) == 0 {
		return forbidden("Cannot set locations to empty list.")
	}
	if err := a.allow(rule, i); err != nil {
		return err
	}
	return forbidden("It's not allowed to %s locations if locations are invisible.", verb)
}

// maxPropertyBytes limits the properties of an image together, so that a log entry has room for
// many images.
const maxPropertyBytes = 128 << 10

// checkLimits checks the number of tags and properties of a changed image. An image that exceeds a
// limit already, because the limit was lowered, can still be changed in other respects.
func (s *Service) checkLimits(old, i *images.Image) error {
	if n := len(i.Tags); s.opts.MaxTags >= 0 && n > s.opts.MaxTags && !slices.Equal(i.Tags, old.Tags) {
		return tooLarge("The limit has been exceeded on the number of allowed image tags. Attempted: %d, Maximum: %d",
			n, s.opts.MaxTags)
	}
	size, added := 0, false
	for k, v := range i.Properties {
		size += len(k) + len(v)
		_, had := old.Properties[k]
		added = added || !had
	}
	if n := len(i.Properties); s.opts.MaxProperties >= 0 && n > s.opts.MaxProperties && added {
		return tooLarge("The limit has been exceeded on the number of allowed image properties. Attempted: %d, "+
			"Maximum: %d", n, s.opts.MaxProperties)
	}
	if size > maxPropertyBytes {
		return tooLarge("The image's properties take %d bytes, the most is %d", size, maxPropertyBytes)
	}
	return nil
}

// edit is update for a caller whom a rule has to allow it. It authorizes the caller for every
// version of the image that it reads, because the image may get another owner meanwhile. The error
// is missing if the caller may not know of the image.
func (s *Service) edit(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.ImageID, missing error,
	change func(*images.Image) error) (*images.Image, error) {
	return update(ctx, s.core, id, missing, func(rd state.Reader, i *images.Image) error {
		if err := (access{caller}).authorize(rd, rule, i, missing); err != nil {
			return err
		}
		return change(i)
	}, replace(ctx, s.core))
}

// errUnchanged is returned by functions that change an image if there is nothing to write.
var errUnchanged = errors.New("image unchanged")

// writer proposes a changed image. index is the ModifyIndex of the version that was changed; the
// error is that of structs.Changedf if the image has another one now.
type writer func(rd state.Reader, i *images.Image, index uint64) error

// update changes an image without losing concurrent changes, and returns it as it is then. change
// gets a copy of the newest version, and again of a newer one if the image changed before it was
// written. If change returns errUnchanged, nothing is written. The error is missing if there is no
// such image.
func update(ctx context.Context, core nomadlike.Core, id structs.ImageID, missing error,
	change func(state.Reader, *images.Image) error, write writer) (*images.Image, error) {
	return fsm.Retry(ctx, core, func(rd state.Reader) (*images.Image, error) {
		old := images.GetImage(rd, id)
		if old == nil {
			return nil, missing
		}
		i := old.Copy()
		if err := change(rd, i); errors.Is(err, errUnchanged) {
			return old, nil
		} else if err != nil {
			return nil, err
		}
		i.UpdatedAt = structs.TimeOf(time.Now())
		if err := write(rd, i, old.ModifyIndex); err != nil {
			return nil, err
		}
		return i, nil
	})
}

// replace writes the metadata of an image.
func replace(ctx context.Context, core nomadlike.Core) writer {
	return func(_ state.Reader, i *images.Image, index uint64) error {
		_, err := images.ImageReplace.Propose(ctx, core, &images.ImageReplaceRequest{Image: *i, IfIndex: index})
		return err
	}
}

// store writes an image whose data begins to arrive, or is complete, within the limits of its
// project. announced is the size of data that has still to arrive.
func (s *Service) store(ctx context.Context, announced int64) writer {
	return func(rd state.Reader, i *images.Image, index uint64) error {
		_, err := images.ImageStore.Propose(ctx, s.core, &images.ImageStoreRequest{
			Image: *i, IfIndex: index, Announced: max(announced, 0), Limits: s.limits(rd, i.ProjectID)})
		return err
	}
}
