package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
)

// find returns the resource with the id asked, or else the only one with that name. list is the
// command that lists the resources.
func find[T any](what, asked, list string, get func(id string) (*T, error), byName func() ([]T, error)) (*T, error) {
	if !strings.ContainsAny(asked, "/ ?#") { // these would make another path
		found, err := get(asked)
		if err == nil {
			return found, nil
		}
		if !gophercloud.ResponseCodeIs(err, http.StatusNotFound) && !gophercloud.ResponseCodeIs(err,
			http.StatusBadRequest) {
			return nil, friendly(err)
		}
	}
	named, err := byName()
	switch {
	case err != nil:
		return nil, friendly(err)
	case len(named) == 1:
		return &named[0], nil
	case len(named) > 1:
		return nil, fmt.Errorf("%d %ss are named %q (want an id; `%s` lists them)", len(named), what, asked, list)
	}
	return nil, missingError(fmt.Sprintf("no %s with the id or name %q; `%s` lists them", what, asked, list))
}

// missingError is returned if nothing has the id or name that the user has given.
type missingError string

func (e missingError) Error() string { return string(e) }

func findInstance(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*servers.Server, error) {
	return find("instance", asked, "kilonova instance list",
		func(id string) (*servers.Server, error) { return servers.Get(ctx, c, id).Extract() },
		func() ([]servers.Server, error) {
			pages, err := servers.List(c, servers.ListOpts{Name: exactly(asked)}).AllPages(ctx)
			if err != nil {
				return nil, err
			}
			return servers.ExtractServers(pages)
		})
}

// exactly returns a regular expression that only name matches, for the name filter of the Compute
// API.
func exactly(name string) string { return "^" + regexp.QuoteMeta(name) + "$" }

func findFlavor(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*flavors.Flavor, error) {
	return find("flavor", asked, "kilonova flavor list",
		func(id string) (*flavors.Flavor, error) { return flavors.Get(ctx, c, id).Extract() },
		func() (named []flavors.Flavor, err error) {
			pages, err := flavors.ListDetail(c, flavors.ListOpts{AccessType: flavors.AllAccess}).AllPages(ctx)
			if err != nil {
				return nil, err
			}
			all, err := flavors.ExtractFlavors(pages)
			for _, f := range all {
				if f.Name == asked {
					named = append(named, f)
				}
			}
			return named, err
		})
}

func findImage(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*images.Image, error) {
	return findImageAmong(ctx, c, images.ListOpts{Name: asked})
}

// findActiveImage passes over the images of that name that killed uploads have left.
func findActiveImage(ctx context.Context, c *gophercloud.ServiceClient, asked string) (*images.Image, error) {
	image, err := findImageAmong(ctx, c, images.ListOpts{Name: asked, Status: images.ImageStatusActive})
	if errors.As(err, new(missingError)) {
		image, err = findImage(ctx, c, asked)
	}
	if err == nil && image.Status == images.ImageStatusQueued {
		return nil, fmt.Errorf("the image %q has no data (want `kilonova image delete %s`, and a new upload)", asked,
			image.ID)
	}
	return image, err
}

// findImageAmong takes the id or name in named.Name.
func findImageAmong(ctx context.Context, c *gophercloud.ServiceClient, named images.ListOpts) (*images.Image, error) {
	return find("image", named.Name, "kilonova image list",
		func(id string) (*images.Image, error) { return images.Get(ctx, c, id).Extract() },
		func() ([]images.Image, error) {
			pages, err := images.List(c, named).AllPages(ctx)
			if err != nil {
				return nil, err
			}
			return images.ExtractImages(pages)
		})
}
