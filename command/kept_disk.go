package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupUse, "kept-disk", "Get back disks that the cluster has replaced",
		"When an evacuation or a job gives an instance blank disks, the cluster keeps the old ones.")
	register(func() *definition {
		var all bool
		return &definition{
			name: "kept-disk list", usage: "[options]", synopsis: "List kept disks", agent: true, output: true,
			prose: "Lists the local disks and volumes that the cluster has replaced and kept, oldest first. " +
				"Disks without a time under Until stay until you delete them.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&all, "all-projects", false, "List the kept disks of all projects; for administrators")
			},
			run: func(ctx context.Context, s *session, _ []string) error { return runKeptDiskList(ctx, s, all) },
		}
	})
	register(func() *definition {
		c := &keptDiskRestore{}
		return &definition{
			name: "kept-disk restore", usage: "[options] ID", synopsis: "Get a kept disk back as a volume", agent: true,
			output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Copies a kept local disk to a new volume, and waits for that. The kept disk stays. A kept " +
				"volume needs no copy: it becomes an ordinary volume. In place of the ID you can give the name of " +
				"the instance or volume, if the list has that name once.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "kept-disk delete", usage: "[options] ID...", synopsis: "Delete kept disks", agent: true,
			min: 1, max: -1, run: runKeptDiskDelete,
			prose: "Deletes kept disks for good. A host that is down deletes them when it is back.",
		}
	})
}

func runKeptDiskList(ctx context.Context, s *session, allProjects bool) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.KeptDisks(ctx, allProjects)
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) { table(w, keptDiskRows(all)) })
}

func keptDiskRows(all []api.KeptDisk) [][]string {
	rows := [][]string{{"ID", "Name", "Kind", "Disks", "GiB", "Cause", "Kept", "Until", "Status"}}
	for _, d := range all {
		rows = append(rows, []string{d.ID, d.Name, d.Kind, pick(len(d.Disks) == 0, "(TPM)", joined(d.Disks)),
			number(int(d.SizeGiB)), d.Cause, moment(d.KeptAt.Time), moment(d.Until.Time), d.Status})
	}
	return rows
}

// findKeptDisk returns the kept disks with an id or its beginning, or with a name in the caller's own project.
func findKeptDisk(ctx context.Context, client *api.Client, asked string) (api.KeptDisk, error) {
	hasID := func(d api.KeptDisk) bool { return len(asked) >= safePrefix && beginsWith(d.ID, asked) }
	all, err := client.KeptDisks(ctx, false)
	if err != nil {
		return api.KeptDisk{}, err
	}
	all = slices.DeleteFunc(all, func(d api.KeptDisk) bool { return !hasID(d) && d.Name != asked })
	if len(all) == 0 {
		all, err = client.KeptDisks(ctx, true)
		all = slices.DeleteFunc(all, func(d api.KeptDisk) bool { return !hasID(d) })
	}
	switch {
	case err != nil && !api.IsStatus(err, http.StatusForbidden):
		return api.KeptDisk{}, err
	case len(all) == 0:
		return api.KeptDisk{}, fmt.Errorf("there are no kept disks %q: see `kilonova kept-disk list`", asked)
	case len(all) > 1:
		var ids []string
		for _, d := range all {
			ids = append(ids, d.ID)
		}
		return api.KeptDisk{}, fmt.Errorf("%d kept disks match %q (want %s)", len(all), asked, strings.Join(ids, " or "))
	}
	return all[0], nil
}

type keptDiskRestore struct {
	req    api.KeptDiskRestoreRequest
	detach bool
}

func (c *keptDiskRestore) flags(set *flag.FlagSet) {
	set.StringVar(&c.req.Disk, "disk", "", "Copy the disk with this `NAME` from the list. Default: the first one")
	set.StringVar(&c.req.Name, "name", "", "`NAME` for the volume. Default: the names of the instance and the disk")
	set.StringVar(&c.req.VolumeType, "volume-type", "", "`TYPE` of the volume. An encrypted disk needs an encrypted one")
	detachFlag(set, &c.detach)
}

func (c *keptDiskRestore) run(ctx context.Context, s *session, args []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	disk, err := findKeptDisk(ctx, client, args[0])
	if err != nil {
		return err
	}
	restore, err := client.RestoreKeptDisk(ctx, disk.ID, c.req)
	if err != nil {
		return err
	}
	name := c.req.Name
	if name == "" && disk.Cause == "restore" { // the list has the name of such a volume
		name = disk.Name
	}
	if disk.Kind == "local" {
		v, err := s.awaitRestoredVolume(ctx, client, restore.VolumeID, c.detach)
		if err != nil {
			return err
		}
		name = v.Name
		s.notef("The kept disk stays. `kilonova kept-disk delete %s` deletes it.", disk.ID)
	}
	return s.print(restore, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", restore.VolumeID, printable(name)) })
}

func runKeptDiskDelete(ctx context.Context, s *session, args []string) (failures error) {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	for _, asked := range args {
		disk, err := findKeptDisk(ctx, client, asked)
		if err == nil {
			err = client.DeleteKeptDisk(ctx, disk.ID)
		}
		if err == nil {
			s.notef("Deleting the kept disks %s of %s.", disk.ID, printable(disk.Name))
		}
		failures = errors.Join(failures, err)
	}
	return failures
}
