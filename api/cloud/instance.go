package cloud

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/keypairs"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/pagination"

	"github.com/kilonova-cloud/kilonova/api"
)

// InstanceSpec describes a new instance. Name, Flavor and Image are required. For more, use gophercloud's
// servers.Create with Connection.Compute, and then api.Client.WaitInstance.
type InstanceSpec struct {
	Name           string
	Flavor         string   // name or id
	Image          string   // name or id
	Networks       []string // names or ids; nil is the only network of the project
	SecurityGroups []string // names or ids; nil is the group default
	KeyName        string
	Zone           string
	UserData       []byte // as the guest is to get it
	Metadata       map[string]string
	Tags           []string
}

const createTimeout = time.Minute

// RunInstance creates an instance, and waits until it is active. If its build fails or ctx ends, the instance stays,
// and the result has its ID beside the error. To get that, the request itself may outlast ctx by a minute.
func (c *Connection) RunInstance(ctx context.Context, spec InstanceSpec) (api.Instance, error) {
	if c.noAgent != nil {
		return api.Instance{}, c.noAgent
	}
	compute, err := c.Compute(ctx)
	if err != nil {
		return api.Instance{}, err
	}
	request, err := c.createRequest(ctx, compute, spec)
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return api.Instance{}, err
	}
	// A request that broke off could leave an instance whose id nobody knows.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), createTimeout)
	defer cancel()
	created, err := servers.Create(creating, compute, request, nil).Extract()
	if err != nil {
		return api.Instance{}, Explain(err)
	}
	instance, err := c.API.WaitInstance(ctx, created.ID)
	if err == nil && instance.VMState != "active" {
		err = fmt.Errorf("instance %s is %s after its build", instance.ID, instance.VMState)
	}
	return instance, err
}

func (c *Connection) createRequest(ctx context.Context, compute *gophercloud.ServiceClient,
	spec InstanceSpec) (_ servers.CreateOptsBuilder, err error) {
	if spec.Name == "" || spec.Flavor == "" || spec.Image == "" {
		return nil, errors.New("incomplete InstanceSpec (want Name, Flavor and Image)")
	}
	request := servers.CreateOpts{Name: spec.Name, SecurityGroups: spec.SecurityGroups, AvailabilityZone: spec.Zone,
		Metadata: spec.Metadata, Tags: spec.Tags}
	if len(spec.UserData) > 0 { // gophercloud would not encode a text that happens to be valid base64
		request.UserData = base64.StdEncoding.AppendEncode(nil, spec.UserData)
	}
	allFlavors := flavors.ListDetail(compute, flavors.ListOpts{AccessType: flavors.AllAccess})
	if request.FlavorRef, err = findID(ctx, "flavor", spec.Flavor, allFlavors); err != nil {
		return nil, err
	}
	image, err := c.Image(ctx)
	if err != nil {
		return nil, err
	}
	namesakes := images.List(image, images.ListOpts{Name: spec.Image, Status: images.ImageStatusActive})
	if request.ImageRef, err = findID(ctx, "image", spec.Image, namesakes); err != nil {
		return nil, err
	}
	if request.Networks, err = c.findNetworks(ctx, spec.Networks); err != nil {
		return nil, err
	}
	return keypairs.CreateOptsExt{CreateOptsBuilder: request, KeyName: spec.KeyName}, nil
}

// findNetworks returns the field networks for the Compute API.
func (c *Connection) findNetworks(ctx context.Context, asked []string) (any, error) {
	if len(asked) == 0 {
		return "auto", nil
	}
	client, err := c.Network(ctx)
	if err != nil {
		return nil, err
	}
	var found []servers.Network
	for _, name := range asked {
		// The project's own come first: administrators see all, and any project can share one under any name.
		own := networks.ListOpts{Name: name, ProjectID: c.Token().Project.ID}
		shared := networks.ListOpts{Name: name, Shared: new(true)}
		id, err := findID(ctx, "network", name, networks.List(client, own), networks.List(client, shared))
		if err != nil {
			return nil, err
		}
		found = append(found, servers.Network{UUID: id})
	}
	return found, nil
}

var uuidForm = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// findID returns the id of the item with an id or name, from the first list that has one.
func findID(ctx context.Context, noun, asked string, lists ...pagination.Pager) (string, error) {
	if uuidForm.MatchString(asked) {
		return asked, nil
	}
	for _, list := range lists {
		ids, err := matchingIDs(ctx, list, noun+"s", asked)
		switch {
		case err != nil:
			return "", fmt.Errorf("find the %s %q: %w", noun, asked, Explain(err))
		case slices.Contains(ids, asked):
			return asked, nil
		case len(ids) == 1:
			return ids[0], nil
		case len(ids) > 1:
			return "", fmt.Errorf("%d %ss are named %q (want one of the ids %s)", len(ids), noun, asked, commas(ids))
		}
	}
	return "", fmt.Errorf("no %s that the project can use has the name or id %q", noun, asked)
}

func matchingIDs(ctx context.Context, list pagination.Pager, key, asked string) (ids []string, _ error) {
	err := list.EachPage(ctx, func(_ context.Context, page pagination.Page) (bool, error) {
		var items []struct{ ID, Name string }
		err := gophercloud.Result{Body: page.GetBody()}.ExtractIntoSlicePtr(&items, key)
		for _, item := range items {
			if item.ID == asked || item.Name == asked {
				ids = append(ids, item.ID)
			}
		}
		return true, err
	})
	return ids, err
}
