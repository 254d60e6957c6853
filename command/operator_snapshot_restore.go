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
		var options api.RestoreOptions
		var p passphraseFlag
		return &definition{
			name: "operator snapshot restore", usage: "[options] FILE",
			synopsis: "Replace the cluster's state with a saved one", agent: true, min: 1, max: 1,
			prose: "Replaces the whole state, including users and passwords, through any server. All changes since " +
				"FILE was saved are lost. The cluster may be a new one with other servers. A damaged file " +
				"changes nothing. There is no confirmation. For administrators.",
			flags: func(set *flag.FlagSet) {
				p.register(set)
				restoreFlags(set, &options)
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
				index, err := client.RestoreSnapshotWith(ctx, data, passphrase, options)
				if err != nil && !errors.As(err, new(*api.Error)) {
					return fmt.Errorf("%w; either all servers have restored the state or none has: try again", err)
				}
				if err != nil {
					return err
				}
				s.notef("Restored: the cluster has the state of %s at log index %d.", args[0], index)
				s.notef(takeOverNote)
				return nil
			},
		}
	})
}

// restoreFlags adds the flags that accept the risks of a restore of the state.
func restoreFlags(set *flag.FlagSet, options *api.RestoreOptions) {
	set.BoolVar(&options.AllowRunning, "allow-running", false,
		"Restore it even if it has running operations, most of which then fail")
	set.BoolVar(&options.AllowOtherCluster, "allow-other-cluster", false,
		"Restore it even if it replaces the instances of another cluster")
	set.BoolVar(&options.AllowAuthority, "allow-authority", false,
		"Restore it even if it takes the users and projects of the authoritative region back")
	set.BoolVar(&options.Force, "force", false, "The same as -allow-running, -allow-other-cluster and -allow-authority")
}
