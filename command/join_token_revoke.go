package command

import "context"

func init() {
	register(func() *definition {
		return &definition{
			name: "join-token revoke", usage: "[options] ID", synopsis: "Revoke a join token", agent: true,
			min: 1, max: 1,
			prose: "Revokes a join token. Servers and registered hosts that have used it stay in the cluster. For " +
				"administrators.",
			run: func(ctx context.Context, s *session, args []string) error {
				if args[0] == "" {
					return usagef("empty id (want one from `kilonova join-token list`)")
				}
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				if err := client.RevokeJoinToken(ctx, args[0]); err != nil {
					return err
				}
				s.notef("Revoked: join token %s.", args[0])
				return nil
			},
		}
	})
}
