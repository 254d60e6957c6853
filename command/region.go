package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupOperate, "region", "Join clusters as regions",
		"Joins clusters into a federation, whose regions share users and the catalog.")
	registerParent(groupNone, "region token", "Let a cluster join as a region", "Creates the tokens of `region join`.")
	register(regionTokenCreate)
	register(regionJoin)
	register(regionList)
	register(regionPromote)
	register(regionFollow)
	register(regionRemove)
	register(func() *definition {
		return &definition{name: "region set-url", usage: "[options] NAME URL", synopsis: "Change a region's address",
			agent: true, min: 2, max: 2,
			prose: "Changes the URL of a region's endpoints in the catalog. For administrators.",
			run: func(ctx context.Context, s *session, args []string) error {
				return s.changeRegion(ctx, args[0], "Changed: region %s.",
					func(c *api.Client) error { return c.SetRegionURL(ctx, args[0], args[1]) })
			}}
	})
}

func (s *session) changeRegion(ctx context.Context, name, done string, change func(*api.Client) error) error {
	if name == "" {
		return usagef("empty name (want one from `kilonova region list`)")
	}
	client, err := s.native(ctx)
	if err == nil {
		err = change(client)
	}
	if err == nil {
		s.notef(done, name)
	}
	return err
}

func regionTokenCreate() *definition {
	var request api.RegionTokenRequest
	var ttl time.Duration
	return &definition{name: "region token create", usage: "[options] NAME", synopsis: "Create a token for a region",
		agent: true, output: true, min: 1, max: 1,
		prose: "Prints a token with which one cluster joins as the region NAME. The first token makes this cluster " +
			"the authoritative region. The servers of every region can act as any user in all regions. For " +
			"administrators. On a server of the new cluster:\n\n" +
			"    sudo kilonova region join -url https://west.example:4746 TOKEN",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&request.URL, "url", "", "`URL` at which users reach the authoritative region. The first "+
				"token needs it")
			set.DurationVar(&ttl, "ttl", time.Hour, "`DURATION` until the token expires")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			if ttl < time.Second || ttl > 365*day {
				return usagef("invalid -ttl %s (want 1s to 8760h)", ttl)
			}
			if err := s.protectOutput(); err != nil {
				return err
			}
			client, err := s.native(ctx)
			if err != nil {
				return err
			}
			request.Region, request.TTLSeconds = args[0], int64(ttl.Seconds())
			token, err := client.CreateRegionToken(ctx, request)
			if err != nil {
				return err
			}
			return s.print(token, func(w io.Writer) {
				fmt.Fprintln(w, token.Token)
				s.notef("The token admits region %s until %s.", token.Region, moment(token.ExpiresAt.Time))
			})
		}}
}

func regionJoin() *definition {
	var request api.RegionJoinRequest
	var secret bootstrapSecret
	return &definition{name: "region join", usage: "[options] TOKEN", synopsis: "Make this cluster a region",
		agent: true, output: true, min: 1, max: 1,
		prose: "Joins the federation of a token from `region token create`, and waits for its users. It takes the " +
			"place of `identity bootstrap`: run it on a server of a new cluster, as a user who can read its data " +
			"directory. It can be repeated. With - the token comes from stdin.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&request.URL, "url", "", "`URL` at which users reach this region. The first join needs it")
			secret.flags(set)
		},
		run: func(ctx context.Context, s *session, args []string) (err error) {
			if request.Token = args[0]; request.Token == "-" {
				if request.Token, err = s.passwordLine(); err != nil {
					return usagef("no token on stdin (want the line from `kilonova region token create`)")
				}
			}
			var client *api.Client
			if client, request.Secret, err = secret.open(ctx, s); err != nil {
				return err
			}
			region, err := client.JoinRegions(ctx, request)
			if err != nil {
				return err
			}
			return s.print(region, func(io.Writer) { s.notef("Joined: region %s at %s.", region.Name, region.URL) })
		}}
}

func regionList() *definition {
	var cas bool
	return &definition{name: "region list", usage: "[options]", synopsis: "List the regions", agent: true, output: true,
		prose: "Asks all regions for their status. Lag is the time for which a region may have missed changes of " +
			"identities.",
		flags: func(set *flag.FlagSet) {
			set.BoolVar(&cas, "ca", false, "Print the CA certificates of all regions, as a file for -ca-cert and "+
				"$OS_CACERT")
		},
		run: func(ctx context.Context, s *session, _ []string) error {
			if cas && (s.output.json || s.output.template != "") {
				return usagef("-ca conflicts with -json and -t (want only one of them)")
			}
			client, err := s.native(ctx)
			if err != nil {
				return err
			}
			all, err := client.Regions(ctx)
			if err != nil {
				return err
			}
			if cas {
				return s.printCAs(all)
			}
			return s.print(all, func(w io.Writer) {
				rows := [][]string{{"Name", "URL", "Status", "Authoritative", "Lag", "Reason"}}
				for _, r := range all {
					lag := (time.Duration(r.LagMS+999) * time.Millisecond).Truncate(time.Second).String()
					rows = append(rows, []string{r.Name, r.URL, pick(r.Held, "held", r.Status),
						pick(r.Authoritative, "yes", ""), pick(r.Status == "up" && !r.Authoritative, lag, ""),
						r.Reason})
				}
				table(w, rows)
			})
		}}
}

func (s *session) printCAs(all []api.Region) error {
	var certificates string
	for _, r := range all {
		certificates += r.CACertificates
	}
	if certificates == "" {
		return errors.New("no region has published a CA (want a federation with TLS for RPC)")
	}
	return s.print(all, func(w io.Writer) { fmt.Fprint(w, certificates) })
}

func regionPromote() *definition {
	return &definition{name: "region promote", usage: "[options]", synopsis: "Make a region the authoritative one",
		agent: true, output: true,
		prose: "Makes the region of -region or -address the authoritative one. If the present one answers, it hands " +
			"over and nothing is lost. If not, or if this region is held, the changes of identities that this region " +
			"has missed are lost. A region that would lose a project or a removal is held. For administrators.",
		run: func(ctx context.Context, s *session, _ []string) error {
			client, err := s.native(ctx)
			if err != nil {
				return err
			}
			p, err := client.PromoteRegion(ctx)
			if err != nil {
				return err
			}
			return s.print(p, func(io.Writer) {
				s.notef("Region %s is authoritative.%s", p.Region, pick(p.HandedOver, "", " The former one did not "+
					"hand over, so the changes of identities that this one has missed are lost. If that region is "+
					"gone for good, run `kilonova region remove` for it."))
			})
		}}
}

func regionFollow() *definition {
	return &definition{name: "region follow", usage: "[options]", synopsis: "Let a held region take older identities",
		agent: true, output: true,
		prose: "A region is held when the state of the authoritative one went back, as after a restore. This command " +
			"makes the region of -region or -address follow it again. The projects that `kilonova region list` names " +
			"are deleted there with their jobs and routers, and users get their old passwords and roles. To keep " +
			"them, run `kilonova region promote` instead. For administrators.",
		run: func(ctx context.Context, s *session, _ []string) error {
			client, err := s.native(ctx)
			if err != nil {
				return err
			}
			region, err := client.FollowAuthority(ctx)
			if err != nil {
				return err
			}
			return s.print(region, func(io.Writer) { s.notef("Region %s follows the authoritative one.", region.Name) })
		}}
}

func regionRemove() *definition {
	var force bool
	return &definition{name: "region remove", usage: "[options] NAME", synopsis: "Take a region out", agent: true,
		min: 1, max: 1,
		prose: "Removes a region from the federation. Its instances keep running. The keys that it knows are " +
			"replaced, so all users must log in again. For administrators.",
		flags: func(set *flag.FlagSet) {
			set.BoolVar(&force, "force", false, "Remove it even if it is down together with another region. "+
				"Only if its servers are off for good, or if this region was itself removed")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			return s.changeRegion(ctx, args[0], "Removed: region %s. All users must log in again.",
				func(c *api.Client) error {
					if force {
						return c.ForceRemoveRegion(ctx, args[0])
					}
					return c.RemoveRegion(ctx, args[0])
				})
		}}
}
