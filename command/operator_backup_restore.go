package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

type cloudRestore struct {
	req     api.CloudRestoreRequest
	options api.RestoreOptions
}

func init() {
	registerParent(groupNone, "operator backup", "Restore the whole cloud",
		"Restores the backups of the cloud that a backup policy with -all-projects makes.")
	register(func() *definition {
		c := &cloudRestore{}
		return &definition{
			name: "operator backup restore", usage: "[options]", agent: true, output: true, run: c.run,
			synopsis: "Bring back the state, images and objects from a backup target",
			prose: "Has the server read the newest backup of the cloud in its targets. It first writes the data of " +
				"images and objects that the servers lack, and then replaces the whole state, including users and " +
				"passwords. On new machines, `kilonova backup restore -lost` then brings back instances and " +
				"volumes. A cluster that has instances, volumes or buckets needs -replace. For administrators.",
			flags: func(set *flag.FlagSet) {
				atFlag(set, &c.req.At.Time)
				set.StringVar(&c.req.Target, "target", "", "Read only the target with this `NAME`")
				set.BoolVar(&c.req.AllowDamaged, "allow-damaged", false,
					"Replace a cluster that is in use even if the data of some images or objects in the backup is damaged")
				set.BoolVar(&c.req.Replace, "replace", false,
					"Restore it even if the cluster is in use, which loses all changes since the backup")
				restoreFlags(set, &c.options)
			},
		}
	})
}

// atFlag adds the flag that chooses a backup of the cloud.
func atFlag(set *flag.FlagSet, at *time.Time) {
	set.Func("at", "Take the newest backup up to this `TIME`, such as '2027-01-31 02:00:00Z'", func(text string) error {
		parsed, err := time.Parse(time.RFC3339, strings.Replace(strings.ToUpper(strings.TrimSpace(text)), " ", "T", 1))
		if err != nil {
			return errors.New("want a time with its zone as `kilonova backup list` prints it, such as '2027-01-31 02:00:00Z'")
		}
		*at = parsed
		return nil
	})
}

func (c *cloudRestore) run(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	p := startProgress(s.Err, s.Terminal)
	p.Say("restore: reading the backup")
	r, err := client.RestoreCloud(ctx, c.req, c.options)
	p.Stop()
	if err != nil && !errors.As(err, new(*api.Error)) {
		return fmt.Errorf("%w; either all servers have restored the state or none has: try again", err)
	}
	if err != nil {
		return err
	}
	if r.Missing > 0 {
		s.notef("Warning: the backup lacks %s of images or objects. `kilonova operator lost-objects` lists the objects.",
			count(r.Missing, "file"))
	}
	noteDamaged(s, r.Damaged.All())
	if r.Running > 0 {
		s.notef("Warning: the backup has %s, most of which have failed. `kilonova status` lists their instances.",
			count(r.Running, "running operation"))
	}
	s.notef("Users and passwords are those of the backup: log in again.")
	noteRestored(s, r.KeptState)
	return s.print(r, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "Restored the cloud of %s with %s, and wrote %s of images and objects.\n",
			moment(r.CreatedAt.Time), count(r.Instances, "instance"), count(r.Files, "file"))
	})
}

// noteDamaged lists what a command has passed over in a backup target.
func noteDamaged(s *session, damaged []string) {
	for _, what := range damaged {
		s.notef("Warning: damaged, and passed over: %s", printable(what))
	}
}
