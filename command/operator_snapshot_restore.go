package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/api"
)

type snapshotRestore struct {
	options    api.RestoreOptions
	passphrase passphraseFlag
	kept       string
}

func init() {
	register(func() *definition {
		c := &snapshotRestore{}
		return &definition{
			name: "operator snapshot restore", usage: "[options] FILE|-kept ID", run: c.run,
			synopsis: "Replace the cluster's state with a saved one", agent: true, max: 1,
			prose: "Replaces the whole state, including users and passwords, through any server. The servers first " +
				"keep the present state, and the command says how to return to it. The cluster may be a new one " +
				"with other servers. A damaged file changes nothing. There is no confirmation. For administrators.",
			flags: func(set *flag.FlagSet) {
				c.passphrase.register(set)
				set.StringVar(&c.kept, "kept", "", "Return to the state with this `ID` from `kilonova operator "+
					"snapshot list`")
				restoreFlags(set, &c.options)
			},
		}
	})
}

func (c *snapshotRestore) run(ctx context.Context, s *session, args []string) error {
	if (len(args) == 0) == (c.kept == "") {
		return usagef("want either FILE or -kept ID")
	}
	if c.kept != "" && c.passphrase.file != "" {
		return usagef("a kept state needs no passphrase (want no -passphrase-file)")
	}
	name := c.kept
	restore := func(client *api.Client) (api.StateRestore, error) {
		return client.RestoreKeptState(ctx, c.kept, c.options)
	}
	if c.kept == "" {
		name = args[0]
		passphrase, err := c.passphrase.read()
		if err != nil {
			return err
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		restore = func(client *api.Client) (api.StateRestore, error) {
			return client.RestoreState(ctx, data, passphrase, c.options)
		}
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	r, err := restore(client)
	if err != nil && !errors.As(err, new(*api.Error)) {
		return fmt.Errorf("%w; either all servers have restored the state or none has: try again", err)
	}
	if err != nil {
		return err
	}
	s.notef("Restored: the cluster has the state of %s at log index %d.", name, r.Index)
	noteRestored(s, r.KeptState)
	return nil
}

// noteRestored says what follows each restore of the state.
func noteRestored(s *session, kept string) {
	if kept == "" {
		s.notef("Warning: the servers have not kept the former state.")
	} else {
		s.notef("To return to the former state, run `kilonova operator snapshot restore -kept %s`.", printable(kept))
	}
	s.notef("The cloud makes no backups, and deletes nothing in buckets and shared stores.")
	s.notef("Only if this is the real cloud, and not a copy for practice, run `kilonova operator take-over`.")
}

// restoreFlags adds the flags that accept the risks of a restore of the state.
func restoreFlags(set *flag.FlagSet, options *api.RestoreOptions) {
	set.BoolVar(&options.AllowRunning, "allow-running", false,
		"Restore it even if it has running operations, most of which then fail")
	set.BoolVar(&options.AllowOtherCluster, "allow-other-cluster", false,
		"Restore it even if it replaces the instances of another cluster")
	set.BoolVar(&options.AllowAuthority, "allow-authority", false,
		"Restore it even if it takes the users and projects of the authoritative region back")
	set.BoolVar(&options.AllowNoReturn, "allow-no-return", false,
		"Restore it even if the servers cannot keep the present state")
	set.BoolVar(&options.Force, "force", false,
		"The same as -allow-running, -allow-other-cluster, -allow-authority and -allow-no-return")
}
