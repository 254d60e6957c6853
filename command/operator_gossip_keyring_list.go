package command

import (
	"context"
	"io"
)

func init() {
	registerParent(groupNone, "operator gossip keyring", "List and rotate gossip keys",
		"Shows and replaces the gossip key of a running cluster.")
	register(func() *definition {
		return &definition{
			name: "operator gossip keyring list", usage: "[options]", synopsis: "List the gossip keys", agent: true,
			output: true,
			prose: "Lists the fingerprints of a server's gossip keys. There are several only until a rotation " +
				"is complete. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				keys, err := client.GossipKeys(ctx)
				if err != nil {
					return err
				}
				return s.print(keys, func(w io.Writer) {
					rows := [][]string{{"Fingerprint", "Encrypts"}}
					for i, key := range keys {
						rows = append(rows, []string{key, yesNo(i == 0)})
					}
					table(w, rows)
				})
			},
		}
	})
}
