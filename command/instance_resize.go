package command

import (
	"context"
	"flag"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
)

func init() {
	register(func() *definition {
		c := &instanceResize{}
		return &definition{
			name: "instance resize", usage: "[options] ID|NAME", synopsis: "Change the flavor of an instance",
			agent: true, output: true, min: 1, max: 1,
			flags: c.flags, run: c.run,
			prose: "With -flavor changes the flavor of an instance, on its host or on another one, and waits " +
				"until it is VERIFY_RESIZE. The old disk and resources are kept until you confirm the resize " +
				"with -confirm, or go back to them with -revert. Both also apply to a migration. With " +
				"-flavor and -confirm the command confirms the resize as soon as it is done. An interrupt " +
				"ends only the waiting, not the resize.",
		}
	})
}

type instanceResize struct {
	instanceMove
	flavor          string
	confirm, revert bool
}

func (c *instanceResize) flags(set *flag.FlagSet) {
	c.instanceMove.flags(set)
	set.StringVar(&c.flavor, "flavor", "", "Name or id of the new `FLAVOR`")
	set.BoolVar(&c.confirm, "confirm", false, "Confirm the resize or migration")
	set.BoolVar(&c.revert, "revert", false, "Revert the resize or migration")
}

func (c *instanceResize) run(ctx context.Context, s *session, args []string) error {
	switch {
	case c.revert && (c.confirm || c.flavor != ""):
		return usagef("-revert conflicts with -flavor and -confirm: it reverts an earlier resize")
	case !c.revert && !c.confirm && c.flavor == "":
		return usagef("missing -flavor, -confirm or -revert; `kilonova flavor list` lists the flavors")
	case c.detach && c.confirm && c.flavor != "":
		return usagef("-detach conflicts with -flavor and -confirm: a resize can only be confirmed when it is done")
	}
	return c.do(ctx, s, args[0], c.moves)
}

const confirmOrRevert = "`kilonova instance resize -confirm %[1]s` confirms it, `kilonova instance resize -revert " +
	"%[1]s` reverts it."

var confirmation = move{kind: "confirmResize", doing: "confirmation",
	ask: func(ctx context.Context, compute *gophercloud.ServiceClient, id string) error {
		return servers.ConfirmResize(ctx, compute, id).ExtractErr()
	}}

func (c *instanceResize) moves(ctx context.Context, compute *gophercloud.ServiceClient) (list []move, err error) {
	if c.flavor != "" {
		flavor, err := findFlavor(ctx, compute, c.flavor)
		if err != nil {
			return nil, err
		}
		list = append(list, move{kind: "resize", doing: "resize", next: confirmOrRevert,
			ask: func(ctx context.Context, compute *gophercloud.ServiceClient, id string) error {
				return servers.Resize(ctx, compute, id, servers.ResizeOpts{FlavorRef: flavor.ID}).ExtractErr()
			}})
	}
	if c.confirm {
		list = append(list, confirmation)
	}
	if c.revert {
		list = append(list, move{kind: "revertResize", doing: "revert",
			ask: func(ctx context.Context, compute *gophercloud.ServiceClient, id string) error {
				return servers.RevertResize(ctx, compute, id).ExtractErr()
			}})
	}
	return list, nil
}
