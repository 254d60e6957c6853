package command

import (
	"context"
	"io"
	"strconv"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator snapshot list", usage: "[options]", agent: true, output: true, run: listKeptStates,
			synopsis: "List the states that restores have replaced",
			prose: "Lists the states that the servers have kept before each restore, newest first. `kilonova " +
				"operator snapshot restore -kept ID` returns to one. For administrators.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "operator snapshot delete", usage: "[options] ID", agent: true, min: 1, max: 1, run: deleteKeptState,
			synopsis: "Delete a state that a restore has replaced",
			prose: "Deletes a kept state, with the secrets and keys that only it has. There is no confirmation. For " +
				"administrators.",
		}
	})
}

func listKeptStates(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.KeptStates(ctx)
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) {
		rows := [][]string{{"ID", "Saved", "Instances", "Size"}}
		for _, v := range all {
			rows = append(rows,
				[]string{v.ID, moment(v.SavedAt.Time), strconv.Itoa(v.Instances), byteSize(v.SizeBytes)})
		}
		table(w, rows)
	})
}

func deleteKeptState(ctx context.Context, s *session, args []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if err := client.DeleteKeptState(ctx, args[0]); err != nil {
		return err
	}
	s.notef("Deleted: the kept state %s.", printable(args[0]))
	return nil
}
