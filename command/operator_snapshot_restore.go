package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		var force bool
		var p passphraseFlag
		return &definition{
			name: "operator snapshot restore", usage: "[options] FILE",
			synopsis: "Replace the cluster's state with a saved one", agent: true, min: 1, max: 1,
			prose: "Replaces the whole state, including users and passwords, through any server. All changes since " +
				"FILE was saved are lost. The cluster may be a new one with other servers. A damaged file " +
				"changes nothing. There is no confirmation. For administrators.",
			flags: func(set *flag.FlagSet) {
				p.register(set)
				set.BoolVar(&force, "force", false, "Restore it even if it has running operations, most of "+
					"which then fail, or if it replaces the instances of another cluster or the users of all regions")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				passphrase, err := p.read()
				if err != nil {
					return err
				}
				data, err := os.ReadFile(args[0])
				if err != nil {
					return err
				}
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				index, err := client.RestoreSnapshot(ctx, data, passphrase, force)
				if err != nil && !errors.As(err, new(*api.Error)) {
					return fmt.Errorf("%w; either all servers have restored the state or none has: try again", err)
				}
				if err != nil {
					return err
				}
				s.notef("Restored: the cluster has the state of %s at log index %d.", args[0], index)
				return nil
			},
		}
	})
}
