package command

import (
	"context"
	"errors"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator raft check", usage: "[options]", synopsis: "Compare the states of all servers",
			agent: true, output: true,
			prose: "Makes every server hash its state at the same log index, as the leader does every ten minutes. " +
				"A server that differs from the majority stops serving. The exit code is 1 unless all servers " +
				"report the same hash. For administrators.",
			run: checkState,
		}
	})
}

func checkState(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	peers, err := client.CheckState(ctx)
	if err != nil {
		return err
	}
	rows := [][]string{{"Name", "Address", "Index", "Hash", "Health"}}
	for _, p := range peers {
		rows = append(rows, []string{p.Name, p.Addr, unlessZero(p.CheckIndex), fmt.Sprintf("%.16s", p.CheckHash),
			p.Health})
		if p.CheckHash != peers[0].CheckHash {
			err = errors.New("not all servers have reported the same state")
		}
	}
	return errors.Join(s.print(peers, func(w io.Writer) { table(w, rows) }), err)
}
