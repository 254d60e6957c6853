package command

import (
	"context"
	"errors"
	"net/http"
	"strings"
)

func init() {
	register(func() *definition {
		return interfaceCommand("connect", "Give an instance a further interface",
			"Adds an interface on a network. The guest must configure it.", connectInstance)
	})
	register(func() *definition {
		return interfaceCommand("disconnect", "Remove an interface from an instance",
			"Removes the interface on a network. If there are several, give the id of the port as NETWORK.",
			disconnectInstance)
	})
}

func interfaceCommand(verb, synopsis, prose string, ask func(context.Context, *request, string) error) *definition {
	return instanceResource.command(definition{name: verb, usage: "[options] ID|NAME NETWORK", min: 2, max: 2,
		synopsis: synopsis, prose: prose, output: true,
	}, func(ctx context.Context, q *request) error {
		return q.each(ctx, instanceResource, q.args[:1], func(i record) error {
			id := i.text("id")
			before, err := q.operationsOf(ctx, id)
			if err != nil {
				return err
			}
			if err := ask(ctx, q, id); err != nil {
				return err
			}
			if err := q.awaitNewOperations(ctx, id, verb, before); err != nil {
				return err
			}
			return q.finish(ctx, q.connection, q.in.ServiceClient, id, goal{doing: verb}, true)
		})
	})
}

func connectInstance(ctx context.Context, q *request, id string) error {
	network, err := q.idOf(ctx, networkResource, q.args[1])
	if err != nil {
		return err
	}
	return q.in.call(ctx, http.MethodPost, instanceResource.at(id, "os-interface"),
		object{"interfaceAttachment": object{"net_id": network}}, nil)
}

func disconnectInstance(ctx context.Context, q *request, id string) error {
	n, err := q.network()
	if err != nil {
		return err
	}
	port, err := n.choosePort(ctx, id, q.args[1])
	if err != nil {
		return errors.New(strings.Replace(err.Error(), "-interface with ", "", 1))
	}
	return q.in.call(ctx, http.MethodDelete, instanceResource.at(id, "os-interface", port), nil, nil)
}
