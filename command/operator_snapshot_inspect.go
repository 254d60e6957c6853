package command

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator snapshot inspect", usage: "[options] FILE",
			synopsis: "Check and describe a saved state", output: true, min: 1, max: 1,
			prose: "Verifies the checksum of FILE, decodes the state in it, and describes it. It needs no cluster.",
			run:   inspectSnapshot,
		}
	})
}

func inspectSnapshot(_ context.Context, s *session, args []string) error {
	data, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	f, err := backup.Parse(data)
	if err == nil {
		_, err = f.Decode()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return s.print(f.Info, func(w io.Writer) {
		details(w, [][2]string{{"Saved", moment(f.SavedAt)}, {"Version", f.Version}, {"Cluster", f.ClusterID},
			{"Region", f.Region}, {"Log index", fmt.Sprint(f.Index)}, {"Hosts", fmt.Sprint(f.Hosts)},
			{"Instances", fmt.Sprint(f.Instances)}, {"Running operations", fmt.Sprint(f.Running)}})
	})
}
