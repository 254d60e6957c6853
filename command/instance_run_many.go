package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// reserving makes the Compute API answer with the reservation instead of its first instance.
type reserving struct{ servers.CreateOptsBuilder }

// ToServerCreateMap implements servers.CreateOptsBuilder.
func (r reserving) ToServerCreateMap() (map[string]any, error) {
	body, err := r.CreateOptsBuilder.ToServerCreateMap()
	if err == nil {
		body["server"].(map[string]any)["return_reservation_id"] = true
	}
	return body, err
}

// reservation selects the instances that one request has created.
type reservation struct {
	ID string `json:"reservation_id"`
}

// ToServerListQuery implements servers.ListOptsBuilder.
func (r reservation) ToServerListQuery() (string, error) { return "?reservation_id=" + r.ID, nil }

// runMany creates several instances with one request, and waits for all unless detach is set. It prints those
// that have not failed, and returns the errors of the others.
func (s *session) runMany(ctx context.Context, c *connection, compute *gophercloud.ServiceClient,
	body servers.CreateOptsBuilder, hints servers.SchedulerHintOptsBuilder, detach bool) error {
	var made reservation
	if err := s.createInstances(ctx, c, compute, reserving{body}, hints).Result.ExtractInto(&made); err != nil {
		return nameFlags(cloud.Explain(err))
	}
	pages, err := servers.List(compute, made).AllPages(ctx)
	if err != nil {
		return fmt.Errorf("list the new instances: %w", cloud.Explain(err))
	}
	all, err := servers.ExtractServers(pages)
	if err != nil {
		return fmt.Errorf("list the new instances: %w", err)
	}
	if len(all) == 0 { // a filtered list leaves out the instances of a region that does not answer
		return fmt.Errorf("the request was accepted as reservation %s, but its instances are not listed yet; see "+
			"`kilonova instance list` before you repeat it", printable(made.ID))
	}
	// The names differ only in their numbers.
	slices.SortFunc(all, func(a, b servers.Server) int {
		return cmp.Or(len(a.Name)-len(b.Name), cmp.Compare(a.Name, b.Name))
	})
	views, failures := []instanceView{}, []error(nil)
	for _, listed := range all {
		server, err := &listed, error(nil)
		if !detach {
			server, err = s.wait(ctx, c, compute, listed.ID, goal{"build of " + printable(listed.Name), "ACTIVE"})
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			failures = append(failures, fmt.Errorf("build of instance %s: %w", listed.ID, err))
		case server != nil:
			views = append(views, viewInstance(server))
		}
	}
	return errors.Join(append(failures, s.print(views, func(w io.Writer) {
		for _, v := range views {
			_, _ = fmt.Fprintf(w, "%s  %s  %s\n", v.ID, printable(v.Name), v.state())
		}
	}))...)
}
