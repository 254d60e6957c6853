package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// instanceMove is the common part of resize, migrate and evacuate: it requests an operation on one
// instance and waits for that operation. Waiting for the instance is not enough: after a failed
// move it has the same status as before.
type instanceMove struct{ detach bool }

// move is one operation to request.
type move struct {
	kind  string // of the operation in the agent's API
	doing string // name in messages: "resize"
	ask   func(ctx context.Context, compute *gophercloud.ServiceClient, id string) error
	next  string // hint after the operation, with %s for the instance's id; may be ""
}

func (c *instanceMove) flags(set *flag.FlagSet) {
	detachFlag(set, &c.detach)
}

// do requests the moves one after the other, waits for each, and prints the instance.
func (c *instanceMove) do(ctx context.Context, s *session, name string,
	moves func(ctx context.Context, compute *gophercloud.ServiceClient) ([]move, error)) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	compute, err := connection.compute()
	if err != nil {
		return err
	}
	server, err := connection.instance(ctx, name)
	if err != nil {
		return err
	}
	there, err := connection.compute() // has the flavors and hosts of the instance's region
	if err != nil {
		return err
	}
	list, err := moves(ctx, there)
	if err != nil {
		return err
	}
	for i, m := range list {
		before, err := connection.operationsOf(ctx, server.ID)
		if err != nil {
			return err
		}
		if err := m.ask(ctx, compute, server.ID); err != nil {
			return cloud.Explain(err)
		}
		if c.detach {
			break
		}
		if err := s.waitOperation(ctx, connection, server.ID, m, before); err != nil {
			if ctx.Err() != nil && m.next != "" {
				s.notef("When it is done, "+m.next, server.ID)
			}
			return fmt.Errorf("%s of instance %s: %w", m.doing, server.ID, err)
		}
		if i == len(list)-1 && m.next != "" {
			s.notef(m.next, server.ID)
		}
	}
	server, err = servers.Get(ctx, compute, server.ID).Extract()
	if err != nil {
		return cloud.Explain(err)
	}
	view := viewInstance(server)
	return s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s  %s\n", view.ID, printable(view.Name), view.state())
	})
}

// operationsOf returns the operations of an instance by id. For administrators it also finds those
// of other projects' instances.
func (c *connection) operationsOf(ctx context.Context, instance string) (map[string]api.Operation, error) {
	list, err := c.native.Operations(ctx, api.OperationFilter{InstanceID: instance, AllProjects: c.allProjects})
	// each instance has at least its build, so this one belongs to another project
	if err == nil && len(list) == 0 && !c.allProjects {
		c.allProjects = true
		list, err = c.native.Operations(ctx, api.OperationFilter{InstanceID: instance, AllProjects: true})
	}
	byID := map[string]api.Operation{}
	for _, o := range list {
		byID[o.ID] = o
	}
	return byID, err
}

// waitOperation waits for the end of the operation that m started: the one of its kind that is not
// in before. It returns an error if the operation failed.
func (s *session) waitOperation(ctx context.Context, c *connection, instance string, m move,
	before map[string]api.Operation) error {
	p := startProgress(s.Err, s.Terminal)
	defer p.Stop()
	p.Say("%s: accepted", m.doing)
	following, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := c.follow(following, instance, func(o *api.Operation) { p.Say("%s", describe(goal{doing: m.doing}, o)) })
	for {
		now, err := c.operationsOf(ctx, instance)
		if ctx.Err() != nil {
			s.notef("\nNo longer waiting; the operation goes on. `kilonova operation list -instance=%s` shows its "+
				"state.", instance)
			return ctx.Err()
		}
		if err != nil {
			return cloud.Explain(err)
		}
		for id, o := range now {
			if _, old := before[id]; old || o.Kind != m.kind || !o.Final() {
				continue
			}
			if o.Status == "succeeded" {
				p.Finish("%s: done", m.doing)
				return nil
			}
			p.Finish("%s: failed", m.doing)
			return fmt.Errorf("the operation %s: %s `kilonova operation status %s` shows the steps", o.Status,
				sentence(o.Error),
				id)
		}
		select {
		case <-changes:
		case <-time.After(lookAgain):
		case <-ctx.Done():
		}
	}
}

// action requests an action of the Compute API whose body the library writes for an older
// microversion.
func action(ctx context.Context, compute *gophercloud.ServiceClient, id, key string, value any) error {
	response, err := compute.Post(ctx, compute.ServiceURL("servers", id, "action"), map[string]any{key: value}, nil,
		&gophercloud.RequestOpts{OkCodes: []int{http.StatusOK, http.StatusAccepted}, KeepResponseBody: true})
	if err != nil {
		return err
	}
	return response.Body.Close()
}
