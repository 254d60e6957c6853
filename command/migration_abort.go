package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		c := &migrationAbort{}
		return &definition{
			name: "migration abort", usage: "[options] ID",
			synopsis: "Abort a live migration", agent: true, output: true, min: 1, max: 1,
			flags: c.flags, run: c.run,
			prose: "Aborts a running live migration and waits until it has ended. The guest keeps running on " +
				"its host. The command fails if the guest is already on the other host. ID is the number of " +
				"the migration, or the beginning of its UUID. For managers of the project.",
		}
	})
}

type migrationAbort struct{ detach bool }

func (c *migrationAbort) flags(set *flag.FlagSet) {
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the end of the migration")
}

func (c *migrationAbort) run(ctx context.Context, s *session, args []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	compute, err := connection.compute()
	if err != nil {
		return err
	}
	m, err := findMigration(ctx, compute, args[0])
	if err != nil {
		return err
	}
	if !m.live() {
		return fmt.Errorf("migration %d is a %s with the status %s; only a running live migration can be aborted",
			m.ID, m.Type, m.Status)
	}
	if _, err := compute.Delete(ctx, compute.ServiceURL("servers", m.InstanceID, "migrations",
		strconv.FormatInt(m.ID, 10)), nil); err != nil {
		return cloud.Explain(err)
	}
	if !c.detach {
		if m, err = s.waitAborted(ctx, connection, compute, m); err != nil {
			return fmt.Errorf("abort of migration %s: %w", args[0], err)
		}
	}
	return s.print(m, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%d  %s  %s\n", m.ID, m.InstanceID, m.Status) })
}

// waitAborted waits for the end of the migration, and returns an error if it was not aborted.
func (s *session) waitAborted(ctx context.Context, c *connection, compute *gophercloud.ServiceClient,
	m *migrationView) (*migrationView, error) {
	p := startProgress(s.Err, s.Terminal)
	defer p.Stop()
	p.Say("abort: accepted")
	following, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := c.follow(following, m.InstanceID, func(o *api.Operation) {
		p.Say("%s", describe(goal{doing: "abort"}, o))
	})
	for {
		now, err := findMigration(ctx, compute, m.UUID)
		switch {
		case ctx.Err() != nil:
			s.notef("\nNo longer waiting. `kilonova migration status %d` shows its state.", m.ID)
			return nil, ctx.Err()
		case err != nil:
			return nil, err
		case now.Status == "cancelled":
			p.Say("abort: done")
			return now, nil
		case !now.live():
			p.Say("abort: failed")
			return nil, fmt.Errorf("the migration is %s; `kilonova operation list -instance=%s` shows the reason",
				now.Status,
				m.InstanceID)
		}
		select {
		case <-changes:
		case <-time.After(lookAgain):
		case <-ctx.Done():
		}
	}
}
