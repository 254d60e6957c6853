package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// sweep deletes all that a test can have made, except the item with the id keep. It uses the OpenStack APIs, because
// the purge of a project does not reach external services.
func (p *testProject) sweep(ctx context.Context, keep string) error {
	ctx, cancel := context.WithTimeout(ctx, testCleanupLimit)
	defer cancel()
	var obstacle error
	noted := time.Now()
	err := wait.Poll(ctx, wait.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}, func() (bool, error) {
		var first error
		// A resource comes before those that it uses. After an error the others are still tried.
		for _, r := range []*resource{floatingIPResource, instanceResource, volumeResource, imageResource, portResource,
			routerResource, networkResource, securityGroupResource, flavorResource} {
			first = cmp.Or(first, p.sweepAll(ctx, r, keep))
		}
		if ctx.Err() == nil {
			obstacle = first
		}
		if obstacle != nil && time.Since(noted) > 20*time.Second {
			noted = time.Now()
			p.session.notef("Still cleaning up: %v", obstacle)
		}
		return first == nil || isDenied(first), nil
	})
	return cmp.Or(obstacle, err)
}

// sweepAll begins to delete the project's items of a resource. It returns an error unless there were none.
func (p *testProject) sweepAll(ctx context.Context, r *resource, keep string) error {
	in, err := r.api(p.admin)
	if errors.As(err, new(*gophercloud.ErrEndpointNotFound)) {
		return nil
	}
	if err != nil {
		return err
	}
	items, err := p.owned(ctx, r, in)
	for _, item := range items {
		if item.text("id") == keep {
			continue
		}
		refusal := unlessGone(sweepItem(ctx, r, in, item))
		// The API makes this group again for each list. It goes with the project.
		if r != securityGroupResource || item.text("name") != "default" {
			err = fmt.Errorf("%s is left: %w", r.label(item), cmp.Or(refusal, errors.New("its deletion has not ended")))
		}
	}
	return err
}

// owned checks the owner of each item, because an API that ignores a filter shows administrators all items.
func (p *testProject) owned(ctx context.Context, r *resource, in *service) ([]record, error) {
	query, ownerKey := url.Values{"project_id": {p.id}}, "project_id"
	switch r {
	case instanceResource:
		query["all_tenants"], ownerKey = []string{"true"}, "tenant_id"
	case volumeResource:
		query["all_tenants"], ownerKey = []string{"true"}, "os-vol-tenant-attr:tenant_id"
	case imageResource:
		query, ownerKey = url.Values{"owner": {p.id}}, "owner"
	case flavorResource:
		query = url.Values{"is_public": {"false"}}
	}
	items, err := r.list(ctx, &service{ServiceClient: in.ServiceClient}, query, true)
	return slices.DeleteFunc(items, func(item record) bool {
		if r == flavorResource {
			return !strings.HasPrefix(item.text("name"), p.prefix())
		}
		return item.text(ownerKey) != p.id
	}), err
}

func sweepItem(ctx context.Context, r *resource, in *service, item record) error {
	owner := item.text("device_owner")
	switch {
	case r == instanceResource && item.text("OS-EXT-STS:task_state") == "deleting":
		return nil
	case r == instanceResource: // the cloud may keep a deleted instance for a restore
		return in.call(ctx, http.MethodPost, r.at(item.text("id"), "action"), object{"forceDelete": nil}, nil)
	case r == portResource && strings.Contains(owner, "router") && strings.Contains(owner, "interface"):
		path := routerResource.at(item.text("device_id"), "remove_router_interface")
		return in.call(ctx, http.MethodPut, path, object{"port_id": item.text("id")}, nil)
	case r == portResource && owner != "": // it goes with its network or router, or is free after its instance
		return nil
	}
	return r.remove(ctx, in, item)
}

func isDenied(err error) bool {
	return cloud.IsStatus(err, http.StatusUnauthorized) ||
		cloud.IsStatus(err, http.StatusForbidden)
}
