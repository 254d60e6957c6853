package command

import (
	"context"
	"fmt"
	"slices"
)

func init() {
	register(func() *definition {
		c := &instanceSSH{prefersTunnel: true}
		return &definition{name: "job exec", usage: "[options] JOB SLOT [-- COMMAND...]", min: 2, max: -1, agent: true,
			synopsis: "Run a command in the guest of a slot", flags: c.flags, run: c.runInSlot,
			prose: "Runs a command with its arguments as they are, or a shell, and connects as `kilonova instance " +
				"ssh` does. The group needs your key. The exit code is that of ssh.\n\n" +
				"    kilonova job exec shop web-0 -- cat /srv/index.html",
		}
	})
}

func (c *instanceSSH) runInSlot(ctx context.Context, s *session, args []string) error {
	q, err := s.connect(ctx)
	if err != nil {
		return err
	}
	slots, err := q.native.JobSlots(ctx, args[0])
	if err != nil {
		return err
	}
	if slots, err = slotsNamed(slots, args[0], args[1]); err != nil {
		return err
	}
	if slots[0].InstanceID == "" {
		return fmt.Errorf("slot %s is %s, and has no instance", slots[0].Name, slots[0].State)
	}
	options, address, err := c.prepare(ctx, s, q, slots[0].InstanceID, nil)
	if err != nil {
		return err
	}
	command := pick(len(args) > 2, []string{shellWords(args[2:])}, nil)
	return runSSH(ctx, s, q, "ssh", slices.Concat(options, []string{"--", address.String()}, command))
}
