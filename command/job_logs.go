package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

func init() {
	register(func() *definition {
		c := &jobLogs{}
		return &definition{
			name: "job logs", usage: "[options] JOB [SLOT]", synopsis: "Print the output of a job's commands",
			anyJob: true, agent: true, min: 1, max: 2, flags: c.flags, check: c.check, run: c.run,
			prose: "Prints the last 8 MiB of the output of one slot, or of all slots of a service or of the newest " +
				"run. For a group without a command or a file it prints the consoles. The logs of runs and of " +
				"failed versions outlast their guests.",
		}
	})
}

type jobLogs struct {
	api.LogOptions
	follow bool

	*session
	client    *api.Client
	job, slot string
	runNumber uint64                // that is shown; 0 until the first list of slots
	cursors   map[string]*logCursor // by slot
	several   bool                  // the output names the slots
}

// logCursor says how much of a slot's log was printed.
type logCursor struct {
	last    api.SlotLog
	partial string // the beginning of a line, which waits for its end
	problem string // that was printed last
}

func (c *jobLogs) flags(set *flag.FlagSet) {
	set.BoolVar(&c.follow, "f", false, "Follow: print new output until the run has ended, or until an interrupt")
	set.IntVar(&c.Tail, "tail", 0, "Begin with only the last `LINES` of each slot; 0 prints all")
	set.BoolVar(&c.Console, "console", false, "Print the consoles, also for a group with a command")
	set.Uint64Var(&c.Version, "version", 0, "Print the logs of this `NUMBER` of a version, such as a failed one, "+
		"with all attempts of its runs")
}

func (c *jobLogs) check() error {
	return cmp.Or(usageIf(c.Tail < 0, "invalid -tail %d (want a number of lines, or 0 for all)", c.Tail),
		usageIf(c.follow && c.Version > 0, "-f and -version exclude each other"))
}

func (c *jobLogs) run(ctx context.Context, s *session, args []string) (err error) {
	c.session, c.job = s, args[0]
	c.slot, c.cursors = strings.Join(args[1:], ""), map[string]*logCursor{}
	if c.client, err = s.jobClient(ctx, c.job); err != nil {
		return err
	}
	slots, err := c.slots(ctx)
	if err != nil {
		return err
	}
	if c.follow {
		return c.followSlots(ctx, slots)
	}
	var failure error
	for _, x := range slots {
		o := c.LogOptions
		o.InstanceID = pick(c.Version > 0, x.InstanceID, "")
		l, err := c.client.JobLogWith(ctx, c.job, x.Name, o)
		if err != nil && (len(slots) == 1 || ctx.Err() != nil) {
			return err
		} else if err != nil {
			failure = exitError(ExitFailed)
			s.notef("%s: %s", x.Name, printable(cloud.Explain(err).Error()))
		}
		if c.several && l.Offset == nil {
			l.Output = fmt.Sprintf("==> %s <==\n%s\n", x.Name, strings.TrimSuffix(l.Output, "\n"))
		} else if c.several {
			l.Output = withPrefix(x.Name, l.Output)
		}
		if _, err := io.WriteString(s.Out, s.forOut(l.Output)); err != nil {
			return err
		}
	}
	return failure
}

// slots returns the slots to print. With -version, a slot is listed for each of its instances.
func (c *jobLogs) slots(ctx context.Context) ([]api.Slot, error) {
	slots, err := c.client.JobSlots(ctx, c.job)
	if err == nil && c.Version > 0 {
		slots, err = c.ofVersion(ctx, slots)
	}
	switch {
	case err != nil:
	case c.slot != "":
		slots, err = slotsNamed(slots, c.job, c.slot)
	case c.Version == 0 && len(slots) > 0:
		c.runNumber = cmp.Or(c.runNumber, slots[len(slots)-1].Run)
		slots = slices.DeleteFunc(slots, func(x api.Slot) bool { return x.Run != c.runNumber })
	}
	c.several = c.several || len(slots) > 1
	return slots, err
}

func (c *jobLogs) ofVersion(ctx context.Context, present []api.Slot) (all []api.Slot, _ error) {
	kept, err := c.client.KeptLogs(ctx, c.job)
	if err != nil {
		return nil, err
	}
	for _, l := range kept {
		all = append(all, api.Slot{Name: l.Slot, Version: l.Version, InstanceID: l.InstanceID})
	}
	seen := map[string]bool{"": true}
	all = slices.DeleteFunc(append(all, present...), func(x api.Slot) bool {
		if x.Version != c.Version || seen[x.InstanceID] {
			return true
		}
		seen[x.InstanceID] = true
		return false
	})
	if len(all) == 0 {
		return nil, fmt.Errorf("job %s has no log of version %d: only those of runs and of failed versions are kept",
			c.job, c.Version)
	}
	return all, nil
}

// slotsNamed returns those with a name, which may lack that of the job. The error names the others.
func slotsNamed(slots []api.Slot, job, name string) ([]api.Slot, error) {
	for _, whole := range []string{name, job + "-" + name} {
		found := slices.DeleteFunc(slices.Clone(slots), func(x api.Slot) bool { return x.Name != whole })
		if len(found) > 0 {
			return found, nil
		}
	}
	var names []string
	for _, x := range slots[max(0, len(slots)-10):] {
		names = append(names, x.Name)
	}
	return nil, fmt.Errorf("job %s has no slot %q%s", job, name, pick(names == nil, "", " (try "+joined(names)+")"))
}

// followSlots prints new output until all slots have ended, or ctx has.
func (c *jobLogs) followSlots(ctx context.Context, slots []api.Slot) error {
	for answered := time.Now(); ; {
		done := len(slots) > 0
		for _, x := range slots {
			ended := x.State == "complete" || x.State == "failed"
			if c.cursors[x.Name] == nil {
				c.cursors[x.Name] = &logCursor{}
			}
			err := c.printNew(ctx, &x, c.cursors[x.Name], ended)
			if ctx.Err() == nil && (api.IsStatus(err, http.StatusForbidden) || (err != nil && ended)) {
				return err
			}
			done = done && ended
		}
		if done || !wait.Sleep(ctx, consoleInterval) {
			return nil
		}
		next, err := c.slots(ctx)
		switch {
		case err == nil:
			slots, answered = next, time.Now()
		case api.IsStatus(err, http.StatusNotFound) || time.Since(answered) > followOutage:
			return err
		}
	}
}

// printNew prints what a slot's log has gained. Of a slot with another instance it first prints the rest of the old.
func (c *jobLogs) printNew(ctx context.Context, x *api.Slot, at *logCursor, ended bool) error {
	o := c.LogOptions
	if at.last.InstanceID != "" {
		o.InstanceID, o.Tail = at.last.InstanceID, 0
		o.Offset = *cmp.Or(at.last.Offset, new(int64))
	}
	l, err := c.client.JobLogWith(ctx, c.job, x.Name, o)
	if api.IsStatus(err, http.StatusNotFound) && o.InstanceID != "" { // the log has gone with its instance
		l, err = api.SlotLog{InstanceID: o.InstanceID}, nil
	}
	if err != nil {
		problem := printable(cloud.Explain(err).Error())
		if problem != at.problem && ctx.Err() == nil {
			c.notef("%s: %s", x.Name, problem)
		}
		at.problem = problem
		return err
	}
	text := l.Output
	if l.Offset == nil {
		text, _ = after(at.last.Output, l.Output)
	}
	text = at.partial + text
	*at = logCursor{last: l}
	if o.InstanceID != "" && x.InstanceID != "" && x.InstanceID != o.InstanceID {
		at.last = api.SlotLog{InstanceID: x.InstanceID}
	} else if c.several && !ended {
		whole := strings.LastIndexByte(text, '\n') + 1
		text, at.partial = text[:whole], text[whole:]
	}
	_, err = io.WriteString(c.Out, c.forOut(pick(c.several, withPrefix(x.Name, text), text)))
	return err
}

func withPrefix(slot, text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(slot + " | " + strings.TrimSuffix(line, "\n") + "\n")
	}
	return out.String()
}
