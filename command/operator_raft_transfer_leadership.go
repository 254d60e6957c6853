package command

import "context"

func init() {
	register(func() *definition {
		return &definition{
			name: "operator raft transfer-leadership", usage: "[options]",
			synopsis: "Make another server the leader", agent: true,
			prose: "Makes the leader hand over to the voter with the newest log. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				leader, err := client.TransferLeadership(ctx)
				if err == nil {
					s.notef("Transferred: server %s (%s) leads.", leader.ID, leader.Addr)
				}
				return err
			},
		}
	})
}
