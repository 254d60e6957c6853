package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &hostDrain{}
		return &definition{
			name: "host drain", usage: "[options] ID|NAME...", synopsis: "Disable hosts and move their instances away",
			agent: true, output: true, min: 1, max: -1, flags: c.flags, run: c.run,
			prose: "Disables hosts, and has the cluster move their instances to other hosts. Running guests move " +
				"live. If that is not possible, they are shut down, moved and started again, unless -no-restart " +
				"is given. Load balancers move first, and their connections end. " +
				"The drain confirms all cold migrations from the hosts, but no resizes. The command " +
				"lists the instances that stay with the reason, and exits with 0 only if the hosts are empty and " +
				"no guest needs a volume on them. An interrupt ends only the waiting. Run the command again to " +
				"follow the drain, with new options. For administrators.",
		}
	})
}

type hostDrain struct {
	options                      api.DrainOptions
	deadline                     time.Duration
	plan, detach, cancel, status bool

	*session
	client *api.Client
	hosts  []string          // names
	noted  map[string]string // the last note about each instance and volume
}

// drainResult is the result for one instance.
type drainResult struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Host  string `json:"host"`  // afterwards
	Moved string `json:"moved"` // live, cold, or "" if the drain did not move it
	Error string `json:"error"` // why it still uses the drained host
}

func (c *hostDrain) flags(set *flag.FlagSet) {
	set.StringVar(&c.options.Reason, "reason", "", reasonUsage)
	set.BoolVar(&c.options.NoRestart, "no-restart", false, "Leave running guests on the host if they cannot move live")
	set.BoolVar(&c.options.Volumes, "volumes", false, "Also move the volumes whose only copy is on the host")
	set.IntVar(&c.options.Parallel, "parallel", 2, "`NUMBER` of moves that leave each host at a time, up to 100")
	set.DurationVar(&c.deadline, "deadline", time.Hour,
		"`DURATION` after which cold moves do not wait for the budgets of jobs; 0 is never")
	set.BoolVar(&c.plan, "plan", false, "Only show what would move, and what would stay")
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the end of the drain")
	set.BoolVar(&c.cancel, "cancel", false, "End the drain after its present moves; the host stays disabled")
	set.BoolVar(&c.status, "status", false, "Only show the last drain")
}

func (c *hostDrain) check() error {
	switch {
	case c.plan && (c.cancel || c.status) || c.cancel && c.status:
		return usagef("-plan, -cancel and -status conflict (want only one of them)")
	case c.options.Parallel < 1 || c.options.Parallel > 100:
		return usagef("invalid -parallel %d (want 1 to 100)", c.options.Parallel)
	case c.deadline < 0:
		return usagef("invalid -deadline %s (want a duration such as 1h, or 0 for never)", c.deadline)
	}
	c.options.Deadline = c.deadline.String()
	return nil
}

func (c *hostDrain) run(ctx context.Context, s *session, args []string) error {
	if err := cmp.Or(c.check(), checkNotEmpty(args)); err != nil {
		return err
	}
	c.session, c.noted = s, map[string]string{}
	if err := c.findHosts(ctx, args); err != nil {
		return err
	}
	switch {
	case c.plan:
		return c.showPlan(ctx)
	case c.status:
		return c.showStatus(ctx)
	case c.cancel:
		return c.cancelDrains(ctx)
	}
	if _, err := c.client.DrainHosts(ctx, c.hosts, c.options); err != nil {
		return err
	}
	for _, name := range c.hosts {
		s.notef("Host %s is disabled.", name)
	}
	if c.detach {
		return c.showStatus(ctx)
	}
	drains, err := c.await(ctx)
	if err != nil {
		return err
	}
	return c.report(drains)
}

func checkNotEmpty(hosts []string) error {
	if slices.Contains(hosts, "") {
		return usagef("empty id (want the id or name of a host)")
	}
	return nil
}

func (c *hostDrain) findHosts(ctx context.Context, asked []string) (err error) {
	if c.client, err = c.native(ctx); err != nil {
		return err
	}
	all, err := c.client.Hosts(ctx)
	if err != nil {
		return err
	}
	for _, text := range asked {
		h, err := chooseHost(all, text)
		if err != nil {
			return err
		}
		if !slices.Contains(c.hosts, h.Name) {
			c.hosts = append(c.hosts, h.Name)
		}
	}
	return nil
}

// cancelDrains cancels every drain that it can, also if one of the hosts has none.
func (c *hostDrain) cancelDrains(ctx context.Context) error {
	var errs []error
	for _, name := range c.hosts {
		_, err := c.client.CancelDrain(ctx, name)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if !c.detach {
		if _, err := c.await(ctx); err != nil {
			return err
		}
	}
	return c.showStatus(ctx)
}

// await returns the drains when all have ended. It outlasts the election of a leader.
func (c *hostDrain) await(ctx context.Context) ([]api.Drain, error) {
	drains, answered := make([]api.Drain, len(c.hosts)), time.Now()
	for pause := 20 * time.Millisecond; ; pause = min(pause+pause/4, time.Second) {
		running, err := c.refresh(ctx, drains)
		refused, _ := errors.AsType[*api.Error](err)
		switch {
		case ctx.Err() != nil:
			c.notef("\nThe drain goes on. `kilonova host drain -status %s` shows it, and -cancel ends it.",
				strings.Join(c.hosts, " "))
			return nil, ctx.Err()
		case err == nil && !running:
			return drains, nil
		case err == nil:
			answered = time.Now()
		case refused != nil && refused.Status < 500 || time.Since(answered) > followOutage:
			return nil, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// refresh reads the drains that have not ended, and notes the changes of their items.
func (c *hostDrain) refresh(ctx context.Context, drains []api.Drain) (running bool, err error) {
	for i, name := range c.hosts {
		if drains[i].Status != "" && drains[i].Ended() {
			continue
		}
		d, err := c.client.Drain(ctx, name)
		if err != nil {
			return false, err
		}
		drains[i], running = d, running || !d.Ended()
		for _, it := range slices.Concat(d.Instances, d.Volumes) {
			if note := drainNote(&it); note != "" && note != c.noted[it.ID] {
				c.noted[it.ID] = note
				c.notef("%s: %s", printable(cmp.Or(it.Name, it.ID)), printable(note))
			}
		}
	}
	return running, nil
}

func drainNote(it *api.DrainItem) string {
	switch {
	case it.State == "waiting":
		return it.Reason
	case it.State == "moving":
		return "moving"
	case it.State != "done" || it.Moved == "":
		return ""
	case it.NotLive != "":
		return fmt.Sprintf("moved cold to %s: %s", it.Host, it.NotLive)
	}
	return fmt.Sprintf("moved %s to %s", it.Moved, it.Host)
}

// report prints the results of drains that have ended, and returns why they are not complete.
func (c *hostDrain) report(drains []api.Drain) error {
	results, rows := []drainResult{}, [][]string{{"ID", "Name", "Host", "Moved", "Error"}}
	var problems []string
	for _, d := range drains {
		for _, it := range d.Instances {
			results = append(results, drainResult{it.ID, it.Name, it.Host, it.Moved, it.Reason})
			rows = append(rows, []string{it.ID, it.Name, it.Host, it.Moved, it.Reason})
		}
	}
	if err := c.print(results, func(w io.Writer) { table(w, rows) }); err != nil {
		return err
	}
	for _, d := range drains {
		for _, v := range d.Volumes {
			if v.State == "stays" {
				c.notef("Volume %s has its only copy on %s: %s", v.ID, d.Host, printable(v.Reason))
			}
		}
		if d.Status == "complete" {
			c.notef("Host %[1]s is empty. `kilonova host enable %[1]s` lets it take instances again.", d.Host)
		} else {
			problems = append(problems, d.Reason)
		}
	}
	if problems != nil {
		return errors.New(strings.Join(slices.Compact(problems), "; "))
	}
	return nil
}
