package command

import (
	"context"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupNone, "operator root-key", "Manage the key that encrypts the servers' files",
		"Shows and replaces the root key, which encrypts the Raft log and the snapshots.")
	register(func() *definition {
		return &definition{
			name: "operator root-key status", usage: "[options]", synopsis: "Show which root key each server has",
			agent: true, output: true, duringOutage: true,
			prose: "Shows the name of each server's root key. The name is no secret. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				return printRootKeys(ctx, s, (*api.Client).Peers)
			},
		}
	})
}

func printRootKeys(ctx context.Context, s *session, call func(*api.Client, context.Context) ([]api.Peer, error)) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	peers, err := call(client, ctx)
	if err != nil {
		return err
	}
	return s.print(peers, func(w io.Writer) {
		rows := [][]string{{"Name", "Address", "Root key", "Health"}}
		for _, p := range peers {
			rows = append(rows, []string{p.Name, p.Addr, p.RootKey, p.Health})
		}
		table(w, rows)
	})
}
