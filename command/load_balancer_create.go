package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

func init() {
	register(func() *definition {
		c := &balancerCreate{}
		return balancerResource.command(definition{name: "create", usage: "[options] NAME [INSTANCE|ADDRESS...]",
			synopsis: "Create a load balancer", output: true, min: 1, max: -1, flags: c.flags,
			prose: "Creates a load balancer for instances, and waits until it runs:\n\n" +
				"    kilonova load-balancer create -port 80:8080 -floating-ip shop www1 www2\n\n" +
				"Instances see the load balancer's address as the source, and their security groups must admit it. " +
				"One that accepts no connection, or fails -check, gets none until it works again."}, c.run)
	})
}

// portPair is a port of a load balancer with that of its members.
type portPair struct{ outer, inner int }

type balancerCreate struct {
	network, address, protocol, check, external string
	ports                                       []portPair
	floating                                    bool
}

func (c *balancerCreate) flags(set *flag.FlagSet) {
	set.StringVar(&c.network, "network", "",
		"Name or id of the `NETWORK` of its address. Default: that of the first instance")
	set.StringVar(&c.address, "ip", "", "Its `ADDRESS` on that network. Default: a free one")
	set.Func("port", "Serve `PORT[:TO]`, where TO is the port of the instances; repeatable", c.addPort)
	set.StringVar(&c.protocol, "protocol", "tcp",
		"`PROTOCOL`: tcp, or http, which balances each request and adds X-Forwarded-For")
	set.StringVar(&c.check, "check", "", "Use only instances that answer an HTTP GET of `PATH` with 2xx")
	set.BoolVar(&c.floating, "floating-ip", false, "Give it a floating IP")
	set.StringVar(&c.external, "external", "", "The external `NETWORK` of that floating IP. Default: the only one")
}

func (c *balancerCreate) addPort(text string) error {
	outer, inner, both := strings.Cut(text, ":")
	from, err1 := strconv.ParseUint(outer, 10, 16)
	to, err2 := strconv.ParseUint(pick(both, inner, outer), 10, 16)
	if err1 != nil || err2 != nil || from == 0 || to == 0 {
		return errors.New("want a port or two, such as 80 or 80:8080")
	}
	if slices.ContainsFunc(c.ports, func(p portPair) bool { return p.outer == int(from) }) {
		return fmt.Errorf("port %d is given twice", from)
	}
	c.ports = append(c.ports, portPair{int(from), int(to)})
	return nil
}

func (c *balancerCreate) validate(members []string) error {
	switch {
	case len(c.ports) == 0:
		return usagef("missing -port (want, for example, -port 80:8080)")
	case !isOneOf(strings.ToLower(c.protocol), "tcp|http"):
		return usagef("invalid -protocol %q (want tcp or http)", c.protocol)
	case c.check != "" && c.check[0] != '/':
		return usagef("invalid -check %q (want a path that begins with /)", c.check)
	case c.address != "" && net.ParseIP(c.address) == nil:
		return usagef("invalid -ip %q (want an IP address)", c.address)
	case c.external != "" && !c.floating:
		return usagef("-external needs -floating-ip")
	case c.network == "" && len(members) == 0:
		return usagef("missing -network, or an instance")
	}
	return nil
}

func (c *balancerCreate) run(ctx context.Context, q *request) error {
	if err := c.validate(q.args[1:]); err != nil {
		return err
	}
	n, err := q.network()
	if err != nil {
		return err
	}
	external := &networkRecord{}
	if c.floating {
		if external, err = n.externalNetwork(ctx, c.external); err != nil {
			return err
		}
	}
	network, err := q.idOf(ctx, networkResource, c.network)
	if err != nil {
		return err
	}
	members, err := q.findMembers(ctx, q.args[1:], network, true)
	if err != nil {
		return err
	}
	if network == "" {
		network = members[0].network
	}
	if network == "" {
		return usagef("missing -network")
	}
	made, err := q.createNamed(ctx, balancerResource,
		object{"vip_network_id": network, "vip_address": c.address, "listeners": c.listeners(members)})
	if err != nil {
		return err
	}
	id := made.text("id")
	if c.floating {
		_, err := floatingIPResource.create(ctx, n.service, object{"floating_network_id": external.ID,
			"port_id": made.text("vip_port_id"), "description": floatingMark(id)})
		if err != nil {
			undo := deleteBalancer(context.WithoutCancel(ctx), q, made)
			return errors.Join(fmt.Errorf("the load balancer is not kept, because it gets no floating IP: %w", err),
				undo)
		}
	}
	if err := q.awaitBalancer(ctx, id); err != nil {
		return fmt.Errorf("load balancer %s was created: %w", id, err)
	}
	return q.printBalancer(ctx, id)
}

// memberPortFormat is the description of a pool, from which `add` learns the port of its members.
const memberPortFormat = "members on port %d"

func (c *balancerCreate) listeners(members []foundMember) (all []object) {
	protocol := strings.ToUpper(c.protocol)
	monitor := object{"type": "TCP", "delay": 2, "timeout": 2, "max_retries": 1, "max_retries_down": 2}
	if c.check != "" {
		monitor["type"], monitor["http_method"] = "HTTP", http.MethodGet
		monitor["url_path"], monitor["expected_codes"] = c.check, "200-299"
	}
	for _, port := range c.ports {
		l := object{"protocol": protocol, "protocol_port": port.outer, "default_pool": object{"protocol": protocol,
			"lb_algorithm": "ROUND_ROBIN", "healthmonitor": monitor, "members": memberFields(members, port.inner),
			"description": fmt.Sprintf(memberPortFormat, port.inner)}}
		if protocol == "HTTP" {
			l["insert_headers"] = object{"X-Forwarded-For": "true"}
		}
		all = append(all, l)
	}
	return all
}
