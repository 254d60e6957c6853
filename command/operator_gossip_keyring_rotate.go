package command

import "context"

func init() {
	register(func() *definition {
		return &definition{
			name: "operator gossip keyring rotate", usage: "[options]", synopsis: "Replace the gossip key", agent: true,
			prose: "Gives all agents a new gossip key and removes the old ones, without restarts. Agents that " +
				"are off fetch the key when they are back. If the command fails, repeat it. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				missed, err := client.RotateGossipKey(ctx)
				if err != nil {
					return err
				}
				s.notef("The gossip key is replaced.")
				if len(missed) > 0 {
					s.notef("These agents were not reached and will fetch it later: %s.", joined(missed))
				}
				return nil
			},
		}
	})
}
