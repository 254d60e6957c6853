package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupAgent, "join-token", "Let machines join the cluster",
		"Creates, lists and revokes the tokens with which new agents get their certificates.")
	register(func() *definition {
		c := &joinTokenCreate{}
		return &definition{
			name: "join-token create", usage: "[options]", synopsis: "Create a join token", agent: true, output: true,
			flags: c.flags, run: c.run,
			prose: "Prints a token with which any number of new machines can join until it expires. The cluster " +
				"keeps only its hash. For administrators. On the new machine:\n\n" +
				"    sudo kilonova join TOKEN",
		}
	})
}

type joinTokenCreate struct {
	server bool
	host   string
	ttl    time.Duration
}

func (c *joinTokenCreate) flags(set *flag.FlagSet) {
	set.BoolVar(&c.server, "server", false, "For servers instead of clients. It gives full control of the cluster")
	set.StringVar(&c.host, "host", "", "`ID` or name of an existing host that needs a new certificate. The token "+
		"works once, and replaces the host's key")
	set.DurationVar(&c.ttl, "ttl", time.Hour, "`DURATION` until the token expires")
}

func (c *joinTokenCreate) run(ctx context.Context, s *session, _ []string) error {
	if c.ttl < time.Second || c.ttl > 365*day {
		return usagef("invalid -ttl %s (want 1s to 8760h)", c.ttl)
	}
	if err := s.protectOutput(); err != nil {
		return err
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	request := api.JoinTokenRequest{Role: pick(c.server, "server", "client"), TTLSeconds: int64(c.ttl.Seconds())}
	if c.host != "" {
		hosts, err := client.Hosts(ctx)
		if err != nil {
			return err
		}
		host, err := chooseHost(hosts, c.host)
		if err != nil {
			return err
		}
		request.HostID = host.ID
	}
	token, err := client.CreateJoinToken(ctx, request)
	if err != nil {
		return err
	}
	return s.print(token, func(w io.Writer) {
		fmt.Fprintln(w, token.Token)
		s.notef("Token %s admits %ss until %s.", token.ID, token.Role, moment(token.ExpiresAt.Time))
	})
}
