package command

import (
	"context"
	"io"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "join-token list", usage: "[options]", synopsis: "List join tokens", agent: true, output: true,
			prose: "Lists the join tokens that can still be used, without their secrets. An expired token is listed " +
				"while a host that has used it has not registered. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				tokens, err := client.JoinTokens(ctx)
				if err != nil {
					return err
				}
				return s.print(tokens, func(w io.Writer) {
					rows := [][]string{{"ID", "Role", "Host", "Expires"}}
					for _, t := range tokens {
						rows = append(rows, []string{t.ID, t.Role, shortID(t.HostID), moment(t.ExpiresAt.Time)})
					}
					table(w, rows)
				})
			},
		}
	})
}
