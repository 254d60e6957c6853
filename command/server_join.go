package command

import (
	"context"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "server join", usage: "[options] HOST[:PORT]...", synopsis: "Join other agents", agent: true,
			output: true, min: 1, max: -1,
			duringOutage: true,
			prose: "Makes a server join the gossip pool of other agents, given by their Serf addresses. One " +
				"that answers is enough to find the rest. For administrators.",
			run: func(ctx context.Context, s *session, args []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				joined, err := client.Join(ctx, args)
				if err != nil {
					return err
				}
				return s.print(map[string]int{"joined": joined}, func(w io.Writer) {
					_, _ = fmt.Fprintf(w, "Joined: %d of %d answered.\n", joined, len(args))
				})
			},
		}
	})
}
