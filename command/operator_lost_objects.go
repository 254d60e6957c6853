package command

import (
	"context"
	"io"
	"strconv"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator lost-objects", usage: "[options]", synopsis: "List the objects whose data no server has",
			agent: true, output: true,
			prose: "Lists the objects of S3 that answer with DataLost. Servers notice a loss at their start, after a " +
				"restore, at a read and at their regular check of all files. All servers must answer. For " +
				"administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				lost, err := client.LostObjects(ctx)
				if err != nil {
					return err
				}
				return s.print(lost, func(w io.Writer) {
					rows := [][]string{{"Project", "Bucket", "Key", "Bytes", "Version"}}
					for _, o := range lost {
						size := strconv.FormatInt(o.Size, 10)
						rows = append(rows, []string{o.ProjectID, o.Bucket, o.Key, size, o.Version})
					}
					table(w, rows)
				})
			},
		}
	})
}
