package command

import (
	"context"
	"fmt"
	"io"
)

func init() {
	registerParent(groupOperate, "operator", "Manage Raft, gossip and backups",
		"Tools for operators of the cluster.")
	registerParent(groupNone, "operator raft", "Manage Raft peers",
		"Lists the servers in the Raft configuration, removes lost ones, and recovers from a lost quorum.")
	register(func() *definition {
		return &definition{
			name: "operator raft list-peers", usage: "[options]", synopsis: "List the Raft peers", agent: true,
			output:       true,
			duringOutage: true,
			prose: "Lists the servers in the Raft configuration, with the leader and who may vote. Asks each " +
				"for its health, the log index that it has applied, the newest log format that it knows, " +
				"and whether it has copied the image data. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				peers, err := client.Peers(ctx)
				if err != nil {
					return err
				}
				return s.print(peers, func(w io.Writer) {
					rows := [][]string{
						{"ID", "Address", "State", "Voter", "Name", "Applied", "Format", "Images", "Health"}}
					for _, p := range peers {
						rows = append(rows, []string{p.ID, p.Addr, pick(p.Leader, "leader", "follower"),
							yesNo(p.Voter), p.Name, unlessZero(p.AppliedIndex), unlessZero(p.Format), p.Images,
							p.Health})
					}
					table(w, rows)
				})
			},
		}
	})
}

func unlessZero[T uint32 | uint64](n T) string { return pick(n == 0, "", fmt.Sprint(n)) }
