package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func (c *hostDrain) showStatus(ctx context.Context) error {
	var drains []api.Drain
	for _, name := range c.hosts {
		d, err := c.client.Drain(ctx, name)
		if err != nil {
			return err
		}
		drains = append(drains, d)
	}
	return c.print(drains, func(w io.Writer) {
		for _, d := range drains {
			_, _ = fmt.Fprintf(w, "The drain of %s is %s%s.\n", d.Host, d.Status,
				pick(d.Reason == "", "", ": "+d.Reason))
			if !d.Ended() && !d.Deadline.IsZero() {
				_, _ = fmt.Fprintf(w, "It waits for jobs until %s.\n", moment(d.Deadline.Time))
			}
		}
		printDrainItems(w, drains, []string{"State", "Host", "Moved", "Reason"}, func(it *api.DrainItem) []string {
			return []string{it.State, it.Host, it.Moved, it.Reason}
		})
	})
}

func (c *hostDrain) showPlan(ctx context.Context) error {
	plan, err := c.client.PlanDrain(ctx, c.hosts, c.options)
	if err != nil {
		return err
	}
	c.notePartial(plan.Partial, "some moves are missing")
	return failUnless(plan.Complete, c.print(plan, func(w io.Writer) {
		for _, d := range plan.Drains {
			_, _ = fmt.Fprintf(w, "Afterwards %s.\n",
				cmp.Or(d.Reason, "host "+d.Host+pick(d.Ended(), " is empty", " may not be empty")))
		}
		printDrainItems(w, plan.Drains, []string{"To", "Move", "GiB", "Note"}, plannedMove)
	}))
}

func plannedMove(it *api.DrainItem) []string {
	switch {
	case it.State != "done":
		return []string{"", it.State, "", it.Reason}
	case it.Job != "":
		return []string{it.Host, it.Moved, fmt.Sprint(it.CopyGiB),
			strings.TrimSuffix("waits for job "+it.Job+"; "+it.NotLive, "; ")}
	}
	return []string{it.Host, it.Moved, fmt.Sprint(it.CopyGiB), it.NotLive}
}

// printDrainItems prints a table of the instances and one of the volumes, unless they are empty.
func printDrainItems(w io.Writer, drains []api.Drain, heading []string, columns func(*api.DrainItem) []string) {
	instances := [][]string{append([]string{"Instance", "Name", "From"}, heading...)}
	volumes := [][]string{append([]string{"Volume", "Name", "From"}, heading...)}
	for _, d := range drains {
		for _, it := range d.Instances {
			instances = append(instances, append([]string{shortID(it.ID), it.Name, d.Host}, columns(&it)...))
		}
		for _, it := range d.Volumes {
			volumes = append(volumes, append([]string{shortID(it.ID), it.Name, d.Host}, columns(&it)...))
		}
	}
	for _, rows := range [][][]string{instances, volumes} {
		if len(rows) > 1 {
			_, _ = fmt.Fprintln(w)
			table(w, rows)
		}
	}
}
