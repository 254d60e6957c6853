package command

import (
	"context"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "server force-leave", usage: "[options] NAME", synopsis: "Remove a dead agent from the members",
			agent: true, min: 1, max: 1, run: runForceLeave,
			prose: "Removes a server or client that has failed or left from the gossip pool, so that the others " +
				"stop contacting it. It joins again when it is restarted. This does not remove a Raft peer " +
				"(`kilonova operator raft remove-peer`) or a host (`kilonova host delete`). For administrators.",
		}
	})
}

func runForceLeave(ctx context.Context, s *session, args []string) error {
	if args[0] == "" {
		return usagef("empty name (want the name of an agent)")
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if err := client.ForceLeave(ctx, args[0]); err != nil {
		return err
	}
	s.notef("Removed: %s is no longer a member.", args[0])
	return nil
}
