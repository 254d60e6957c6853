package command

import (
	"context"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "volume stores", usage: "[options]", synopsis: "List the volume stores of hosts", agent: true,
			output: true, run: runVolumeStores,
			prose: "Lists the stores of all hosts. Only a store that is up takes new volumes. Promised is the sum " +
				"of the sizes of its volumes, which take room only as they are written. A store that hosts share " +
				"is listed once, and again for each host that cannot use it. For administrators.",
		}
	})
}

func runVolumeStores(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	stores, err := client.VolumeStores(ctx)
	if err != nil {
		return err
	}
	rows := [][]string{{"Host", "Name", "Status", "Total GiB", "Free GiB", "Promised GiB", "Volumes", "Reason"}}
	for _, v := range stores {
		rows = append(rows, []string{v.Host, v.Name, v.Status, fmt.Sprint(v.TotalGiB), fmt.Sprint(v.FreeGiB),
			fmt.Sprint(v.PromisedGiB), fmt.Sprint(v.Volumes), v.Reason})
	}
	return s.print(stores, func(w io.Writer) { table(w, rows) })
}
