package command

import (
	"context"
	"flag"
	"net/http"
)

// instanceChange is a command that requests a change of instances, and waits for it.
type instanceChange struct {
	verb, synopsis, prose string
	// status is the goal, with "|" between several. Without it the change is done with the request.
	status string
	flags  func(*flag.FlagSet)
	ask    func(ctx context.Context, q *request, instance record) error
}

// gone is the status of instanceChange for deleted instances.
const gone = "DELETED"

func detachFlag(set *flag.FlagSet, value *bool) {
	set.BoolVar(value, "detach", false, "Do not wait for the end of the operation")
}

func (c instanceChange) command() *definition {
	detach := c.status == ""
	return instanceResource.command(definition{name: c.verb, usage: "[options] ID|NAME...", min: 1, max: -1,
		synopsis: c.synopsis, prose: c.prose, output: c.status != gone,
		flags: func(set *flag.FlagSet) {
			if c.status != "" {
				detachFlag(set, &detach)
			}
			if c.flags != nil {
				c.flags(set)
			}
		},
	}, func(ctx context.Context, q *request) error {
		return q.each(ctx, instanceResource, q.args, func(i record) error { return c.ask(ctx, q, i) },
			func(i record) error {
				if detach && c.status == gone { // the instance may already be gone
					return nil
				}
				g := goal{c.verb, pick(c.status == gone, "", c.status)}
				if len(q.args) > 1 && !detach {
					q.notef("%s:", printable(i.text("name")))
				}
				return q.finish(ctx, q.connection, q.in.ServiceClient, i.text("id"), g, detach)
			})
	})
}

// act requests an action of the Compute API.
func (q *request) act(ctx context.Context, instance record, name string, value any) error {
	return q.in.call(ctx, http.MethodPost, instanceResource.at(instance.text("id"), "action"), object{name: value}, nil)
}

// plainAction returns instanceChange.ask for an action without arguments.
func plainAction(name string) func(context.Context, *request, record) error {
	return func(ctx context.Context, q *request, instance record) error { return q.act(ctx, instance, name, nil) }
}
