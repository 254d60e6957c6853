package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

type snapshotKeys struct {
	passphrase passphraseFlag
	server     offlineServer
	target     string
	at         time.Time
}

func init() {
	register(func() *definition {
		c := &snapshotKeys{}
		return &definition{
			name: "operator snapshot keys", usage: "[options] FILE|-target NAME",
			synopsis: "Give a server the keys in a saved state", max: 1, run: c.run,
			prose: "Writes the keys in FILE, or in the newest backup of the cloud in a target, to a server that lacks " +
				"them: a new one before its first start, or one that has lost a key. Run it with the options and as " +
				"the user of its agent. It replaces no file.",
			flags: func(set *flag.FlagSet) {
				c.passphrase.register(set)
				c.server.register(set)
				set.StringVar(&c.target, "target", "", "Read the backup target with this `NAME` in the configuration")
				atFlag(set, &c.at)
			},
		}
	})
}

func (c *snapshotKeys) run(ctx context.Context, s *session, args []string) error {
	switch {
	case (len(args) == 0) == (c.target == ""):
		return usagef("want either FILE or -target NAME")
	case c.target == "" && !c.at.IsZero():
		return usagef("-at needs -target")
	case c.target != "" && c.passphrase.file != "":
		return usagef("a target has its passphrase in the configuration (want no -passphrase-file)")
	}
	conf, err := c.server.load()
	if err != nil {
		return err
	}
	keys, err := c.read(ctx, s, conf, args)
	if err != nil {
		return err
	}
	report, err := agent.RestoreKeys(conf, keys)
	for _, line := range report {
		s.notef("%s", line)
	}
	return err
}

func (c *snapshotKeys) read(ctx context.Context, s *session, conf *config.Config,
	args []string) (map[string][]byte, error) {
	if c.target == "" {
		_, content, err := c.passphrase.open(args[0])
		if err != nil {
			return nil, err
		}
		return content.Keys, nil
	}
	all := conf.Server.Backup.TargetOptions()
	i := slices.IndexFunc(all, func(o target.Options) bool { return o.Name == c.target })
	if i < 0 {
		return nil, usagef("the configuration has no block server.backup.target %q", c.target)
	}
	from, err := target.New(all[i])
	if err != nil {
		return nil, err
	}
	defer from.Close()
	var keys map[string][]byte
	found, skipped, err := target.FindCloud(ctx, []*target.Target{from}, c.at, func(b target.CloudBackup) (err error) {
		keys, err = b.Folder.ReadKeys(ctx, b.Manifest)
		return err
	})
	if errors.Is(err, target.ErrDamaged) {
		return nil, fmt.Errorf("%w; start the server without the old keys, and run `kilonova operator backup restore`", err)
	}
	if err != nil {
		return nil, err
	}
	noteDamaged(s, skipped)
	s.notef("Reading the backup of region %s from %s.", printable(found.Manifest.Cloud.Region),
		moment(found.Manifest.CreatedAt))
	return keys, nil
}
