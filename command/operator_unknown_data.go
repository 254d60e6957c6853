package command

import (
	"context"
	"io"
	"strconv"
)

func init() {
	registerParent(groupNone, "operator unknown-data", "Manage data that the state does not name",
		"Lists and deletes the volumes, images and objects that a restored state lacks.")
	register(func() *definition {
		return &definition{
			name: "operator unknown-data list", usage: "[options]", agent: true, output: true, run: listUnknownData,
			synopsis: "List data that the state does not name",
			prose: "Lists the volumes on hosts, and the data of images and objects on servers and in buckets, that " +
				"the state does not name. It stays until it is deleted. Data that is newer than a restored state " +
				"returns with a state that has it. For administrators.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "operator unknown-data delete", usage: "[options] ID...", agent: true, min: 1, max: -1,
			synopsis: "Delete data that the state does not name", run: deleteUnknownData,
			prose: "Has the hosts and servers delete unknown data, and does not wait for that. No restore of a " +
				"state brings it back. There is no confirmation. For administrators.",
		}
	})
}

func listUnknownData(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.UnknownData(ctx)
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) {
		rows := [][]string{{"ID", "Kind", "Place", "Files", "Size"}}
		for _, u := range all {
			rows = append(rows, []string{u.ID, u.Kind, u.Place, strconv.Itoa(u.Files), byteSize(u.SizeBytes)})
		}
		table(w, rows)
	})
}

func deleteUnknownData(ctx context.Context, s *session, args []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	for _, id := range args {
		if err := client.DeleteUnknownData(ctx, id); err != nil {
			return err
		}
		s.notef("Deleting: %s.", printable(id))
	}
	return nil
}
