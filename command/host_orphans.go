package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &hostOrphans{}
		return &definition{
			name: "host orphans", usage: "[options] [HOST]", synopsis: "List, adopt or remove orphaned guests",
			agent: true, output: true, max: 1, flags: c.flags, run: c.run,
			prose: "Lists the guests that the cluster does not know, or that are newer than their instances, as " +
				"after the restore of a backup. They keep running, and their resources count as used. It also " +
				"lists the stopped guests of `kilonova kept-disk list`. -adopt and -remove need the HOST. There is no " +
				"confirmation. For administrators.",
		}
	})
}

type hostOrphans struct {
	adopt, remove string
	adoptAll      bool
	as            api.Adoption
}

func (c *hostOrphans) flags(set *flag.FlagSet) {
	set.StringVar(&c.adopt, "adopt", "", "Make the orphan with this `ID` the guest of its instance")
	set.BoolVar(&c.adoptAll, "adopt-all", false, "Adopt each guest that has no instance, with its host's record of it")
	set.StringVar(&c.remove, "remove", "", "Destroy the orphan with this `ID` and its disks")
	set.StringVar(&c.as.Flavor, "flavor", "", "Name or id of the `FLAVOR` of an unknown or resized guest")
	set.StringVar(&c.as.Name, "name", "", "`NAME` for an unknown guest. Default: its former one, or its id")
	set.StringVar(&c.as.ProjectID, "owner", "", "`ID` of the project for an unknown guest. Default: its own, or yours")
}

func (c *hostOrphans) run(ctx context.Context, s *session, args []string) error {
	switch {
	case c.adopt != "" && c.remove != "":
		return usagef("-adopt conflicts with -remove")
	case c.adoptAll && c.adopt+c.remove != "":
		return usagef("-adopt-all conflicts with -adopt and -remove")
	case c.adopt == "" && c.as != api.Adoption{}:
		return usagef("-flavor, -name and -owner need -adopt")
	case c.adopt+c.remove != "" && len(args) == 0:
		return usagef("missing HOST (want the id or name of the orphan's host)")
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	var host api.Host
	if len(args) > 0 {
		if host, err = client.Host(ctx, args[0]); err != nil {
			return err
		}
	}
	switch {
	case c.adopt != "":
		if err = client.AdoptOrphan(ctx, host.ID, c.adopt, c.as); err == nil {
			s.notef("Adopted: instance %s on host %s.", c.adopt, host.Name)
		}
		return err
	case c.remove != "":
		if err = client.RemoveOrphan(ctx, host.ID, c.remove); err == nil {
			s.notef("Host %s removes guest %s. It is listed until then.", host.Name, c.remove)
		}
		return err
	}
	orphans, err := client.Orphans(ctx)
	if err != nil {
		return err
	}
	orphans = slices.DeleteFunc(orphans, func(o api.Orphan) bool { return host.ID != "" && o.HostID != host.ID })
	if c.adoptAll {
		return adoptUnknown(ctx, s, client, orphans)
	}
	return s.print(orphans, func(w io.Writer) { table(w, orphanRows(orphans)) })
}

// adoptUnknown adopts the orphans without an instance. It leaves those with several guests to the
// operator, because an adoption would decide against the others.
func adoptUnknown(ctx context.Context, s *session, client *api.Client, orphans []api.Orphan) error {
	all, err := client.Orphans(ctx)
	if err != nil {
		return err
	}
	guests := map[string]int{}
	for _, o := range all {
		guests[o.InstanceID]++
	}
	var errs []error
	for _, o := range orphans {
		if o.Removing || o.Kept {
			continue
		}
		if !o.Unknown || guests[o.InstanceID] > 1 {
			err = errors.New("the instance may have another guest: decide with -adopt or -remove")
		} else if err = client.AdoptOrphan(ctx, o.HostID, o.InstanceID, api.Adoption{}); err == nil {
			s.notef("Adopted: instance %s on host %s.", o.InstanceID, o.Host)
			continue
		}
		errs = append(errs, fmt.Errorf("guest %s on host %s: %w", o.InstanceID, o.Host, err))
	}
	return errors.Join(errs...)
}

func orphanRows(orphans []api.Orphan) [][]string {
	const running = 1 // Nova's power state
	rows := [][]string{{"ID", "Host", "Instance", "Generation", "Running", "VCPUs", "Memory MiB", "Removing",
		"Project", "Flavor", "Ports", "Slot", "Kept"}}
	for _, o := range orphans {
		rows = append(rows, []string{o.InstanceID, o.Host, cmp.Or(o.Name, "(unknown)"), fmt.Sprint(o.Generation),
			pick(o.PowerState == running, "yes", "no"), fmt.Sprint(o.VCPUs), fmt.Sprint(o.MemoryMiB),
			pick(o.Removing, "yes", "no"), o.ProjectID, o.Flavor, o.Ports, o.Slot, pick(o.Kept, "yes", "no")})
	}
	return rows
}
