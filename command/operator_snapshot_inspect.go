package command

import (
	"context"
	"errors"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		var p passphraseFlag
		return &definition{
			name: "operator snapshot inspect", usage: "[options] FILE",
			synopsis: "Check and describe a saved state", output: true, min: 1, max: 1,
			prose: "Verifies the checksum of FILE and describes it. With the passphrase it also decrypts and decodes " +
				"the state. It needs no cluster.",
			flags: p.register,
			run: func(_ context.Context, s *session, args []string) error {
				return inspectSnapshot(s, args[0], p)
			},
		}
	})
}

func inspectSnapshot(s *session, path string, p passphraseFlag) error {
	f, _, err := p.open(path)
	if errors.Is(err, errNoPassphrase) {
		s.notef("Only the checksum was verified, because no passphrase was given.")
	} else if err != nil {
		return err
	}
	return s.print(f.Info, func(w io.Writer) {
		details(w, [][2]string{{"Saved", moment(f.SavedAt)}, {"Version", f.Version}, {"Cluster", f.ClusterID},
			{"Region", f.Region}, {"Log index", fmt.Sprint(f.Index)}, {"Hosts", fmt.Sprint(f.Hosts)},
			{"Instances", fmt.Sprint(f.Instances)}, {"Running operations", fmt.Sprint(f.Running)}})
	})
}
