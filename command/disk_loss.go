package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupUse, "disk-loss", "See which instances got blank disks",
		"An instance that got blank disks is a problem in `kilonova status` until its owner acknowledges that.")
	register(func() *definition {
		c := &diskLosses{}
		return &definition{
			name: "disk-loss list", usage: "[options]", synopsis: "List the instances that got blank disks",
			agent: true, output: true, flags: c.projectFlag, run: c.list,
			prose: "Lists the evacuations and repairs that gave an instance blank disks or those of a backup, and " +
				"that you have not acknowledged. The old data is in `kilonova kept-disk list`, and perhaps in " +
				"`kilonova backup list`.",
		}
	})
	register(func() *definition {
		c := &diskLosses{}
		return &definition{
			name: "disk-loss acknowledge", usage: "[options] [INSTANCE...]", synopsis: "End the problem of a loss",
			agent: true, max: -1, run: c.acknowledge,
			flags: func(set *flag.FlagSet) {
				c.projectFlag(set)
				set.BoolVar(&c.all, "all", false, "Acknowledge every loss in the list")
			},
			prose: "Takes the losses of instances, by their names or ids, off `kilonova status`. The last backup from " +
				"before a loss then expires by its policy again. Kept disks stay.",
		}
	})
}

type diskLosses struct{ allProjects, all bool }

func (c *diskLosses) projectFlag(set *flag.FlagSet) {
	set.BoolVar(&c.allProjects, "all-projects", false, "Look in all projects; for administrators")
}

func (c *diskLosses) list(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.DiskLosses(ctx, c.allProjects)
	if err != nil {
		return err
	}
	rows := [][]string{{"Instance", "Instance ID", "Job", "Cause", "Lost"}}
	for _, l := range all {
		rows = append(rows, []string{l.Name, l.InstanceID, l.Job, l.Cause, moment(l.LostAt.Time)})
	}
	if len(all) > 0 {
		s.notef("`kilonova kept-disk list` has the old disks. `kilonova disk-loss acknowledge INSTANCE` ends the problem.")
	}
	return s.print(all, func(w io.Writer) { table(w, rows) })
}

func (c *diskLosses) acknowledge(ctx context.Context, s *session, args []string) error {
	if c.all == (len(args) > 0) {
		return usagef("give either the instances or -all")
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	losses, err := client.DiskLosses(ctx, c.allProjects)
	if err != nil {
		return err
	}
	if !c.all {
		if losses, err = selectLosses(losses, args); err != nil {
			return err
		}
	}
	for _, l := range losses {
		err := client.AcknowledgeDiskLoss(ctx, l.ID)
		if err != nil && !api.IsStatus(err, http.StatusNotFound) {
			return err
		}
		s.notef("Acknowledged: the %s of %s at %s.", l.Cause, printable(l.Name), moment(l.LostAt.Time))
	}
	return nil
}

// selectLosses returns the losses of the instances and slots with these names or ids. It refuses a name that stands
// for more than one of them.
func selectLosses(all []api.DiskLoss, asked []string) (selected []api.DiskLoss, _ error) {
	for _, word := range asked {
		found := slices.DeleteFunc(slices.Clone(all), func(l api.DiskLoss) bool {
			return l.Name != word && (len(word) < safePrefix || !beginsWith(l.InstanceID, word))
		})
		if len(found) == 0 {
			return nil, fmt.Errorf("there is no loss of %q to acknowledge: see `kilonova disk-loss list`", word)
		}
		first := found[0]
		for _, l := range found {
			sameSlot := l.Job != "" && l.ProjectID == first.ProjectID && l.Name == first.Name
			if l.InstanceID != first.InstanceID && !sameSlot {
				return nil, fmt.Errorf("several instances match %q: give an id from `kilonova disk-loss list`", word)
			}
		}
		selected = append(selected, found...)
	}
	return selected, nil
}
