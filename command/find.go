package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

// idPrefix matches what can stand for an id that begins with it. Shorter ones are too often names,
// such as "db".
var idPrefix = regexp.MustCompile(`^(?i)[0-9a-f]{4}[0-9a-f-]*$`)

// beginsWith reports whether an id has a prefix, in any letter case.
func beginsWith(id, prefix string) bool {
	return strings.HasPrefix(strings.ToLower(id), strings.ToLower(prefix))
}

// find returns the item with the id asked, else the only one with that name, else the only one whose
// id begins with it.
func (r *resource) find(ctx context.Context, in *service, asked string) (record, error) {
	if asked == "" {
		return nil, r.missing(asked)
	}
	own := r == userResource && strings.EqualFold(asked, in.user.Name)
	if r.idKey == r.nameKey || !strings.ContainsAny(asked, "/ ?#") && strings.Trim(asked, ".") != "" {
		item, err := r.get(ctx, in, asked)
		if id := strings.ToLower(asked); err != nil && id != asked && r.idKey != r.nameKey && uuids.Valid(id) {
			item, err = r.get(ctx, in, id)
		}
		switch {
		case err == nil && item.text(r.idKey) != "": // a name such as "detail" is another route
			return item, nil
		case err == nil, cloud.IsStatus(err, http.StatusNotFound):
		case cloud.IsStatus(err, http.StatusBadRequest):
		case cloud.IsStatus(err, http.StatusForbidden) && r.ownPath != "":
		case cloud.IsStatus(err, http.StatusForbidden) && own:
		default:
			return nil, err
		}
	}
	found, err := r.named(ctx, in, asked)
	how := "are named"
	if err == nil && len(found) == 0 && r.idKey != r.nameKey && (r.anyPrefix || idPrefix.MatchString(asked)) {
		how = "have ids that begin with"
		wider := *in
		wider.project = pick(r.anyPrefix, "", in.project)
		found, err = r.list(ctx, &wider, r.query(""), false)
		found = slices.DeleteFunc(found, func(i record) bool { return !beginsWith(i.text(r.idKey), asked) })
	}
	switch {
	case own && cloud.IsStatus(err, http.StatusForbidden): // members cannot list users
		return r.get(ctx, in, in.user.ID)
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, r.missing(asked)
	case len(found) > 1:
		var ids []string
		for _, item := range found {
			ids = append(ids, item.text(r.idKey))
		}
		return nil, r.ambiguous(how, asked, ids)
	case r.detail:
		return r.get(ctx, in, found[0].text(r.idKey))
	}
	return found[0], nil
}

// named returns the items with a name. The project's own hide the shared ones.
func (r *resource) named(ctx context.Context, in *service, name string) ([]record, error) {
	found, err := r.list(ctx, in, r.query(name), false)
	exact := slices.DeleteFunc(slices.Clone(found), func(item record) bool { return item.text(r.nameKey) != name })
	if len(exact) == 0 && r.anyCase {
		return slices.DeleteFunc(found, func(i record) bool { return !strings.EqualFold(i.text(r.nameKey), name) }), err
	}
	// Any project can share a network or a group with this one, under any name.
	foreign := func(item record) bool { return item.text("project_id") != in.project }
	own := slices.DeleteFunc(slices.Clone(exact), foreign)
	if r.ofProject && len(own) > 0 {
		return own, err
	}
	return exact, err
}

func (r *resource) query(name string) url.Values {
	switch {
	case r.byName != nil:
		return r.byName(name)
	case name == "":
		return nil
	}
	return url.Values{r.nameKey: {name}}
}

// unfiltered is byName of a resource whose lists cannot be narrowed.
func unfiltered(string) url.Values { return nil }

// missingError is returned if nothing has the id or name that the user has given.
type missingError string

func (e missingError) Error() string { return string(e) }

func (r *resource) missing(asked string) error {
	return missingError(fmt.Sprintf("no %s with the %s %q; `kilonova %s list` lists them%s", r.noun,
		pick(r.nameKey == "name", "id or name", "address or id"), asked, r.word,
		pick(r.ofProject || r.allProjects != nil,
			". For one of another project, administrators give the whole id, which -all-projects shows", "")))
}

func (r *resource) ambiguous(how, asked string, ids []string) error {
	const shown = 5
	return fmt.Errorf("%d %ss %s %q (want one of the ids %s%s)", len(ids), r.noun, how, asked,
		joined(ids[:min(len(ids), shown)]), pick(len(ids) > shown, ", ...", ""))
}

// findAs finds an item, and returns it as a type of the SDK.
func findAs[T any](ctx context.Context, r *resource, in *service, asked string) (*T, error) {
	item, err := r.find(ctx, in, asked)
	if err != nil {
		return nil, err
	}
	found := new(T)
	return found, item.into(found)
}

func findFlavor(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*flavors.Flavor, error) {
	return findAs[flavors.Flavor](ctx, flavorResource, &service{ServiceClient: c}, asked)
}

func findImage(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*images.Image, error) {
	return findAs[images.Image](ctx, imageResource, &service{ServiceClient: c}, asked)
}

// findActiveImage passes over the images of that name that killed uploads have left.
func findActiveImage(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*images.Image, error) {
	active := *imageResource
	active.byName = func(name string) url.Values {
		if name == "" {
			return nil
		}
		return url.Values{"name": {"eq:" + name}, "status": {"active"}}
	}
	image, err := findAs[images.Image](ctx, &active, &service{ServiceClient: c}, asked)
	if errors.As(err, new(missingError)) {
		image, err = findImage(ctx, c, asked)
	}
	if err == nil && image.Status == images.ImageStatusQueued {
		return nil, fmt.Errorf("the image %q has no data (want `kilonova image delete %s`, and a new upload)", asked,
			image.ID)
	}
	return image, err
}
