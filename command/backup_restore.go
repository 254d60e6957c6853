package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &backupRestore{networks: keyValues{}}
		return backupResource.command(definition{name: "restore", usage: "[options] ID|-lost",
			max: 1, synopsis: "Restore a backup", output: true, flags: c.flags, check: c.check,
			prose: "With -name, creates an instance with a volume for each disk of the backup, and starts it. It " +
				"gets the old addresses if they are free.\n\nWith -in-place, overwrites the disks of the stopped " +
				"instance of which the backup was made, and keeps all its ids. Everything that was written since " +
				"the backup is lost. There is no confirmation.\n\nWith -volume, creates a volume from one disk of " +
				"the backup.\n\nWith -lost, an administrator brings back all instances and volumes of the hosts that " +
				"are fenced, each from its newest backup and with its id. It lists what has no backup, and then " +
				"fails. If such a host returns, its own, newer data is kept: see `kilonova kept-disk list`.",
		}, c.run)
	})
}

type backupRestore struct {
	req                       api.BackupRestoreRequest
	flavor, project, instance string
	networks                  keyValues
	detach, lost, dryRun      bool
}

func (c *backupRestore) flags(set *flag.FlagSet) {
	set.StringVar(&c.req.Name, "name", "", "Create an instance with this `NAME`")
	set.StringVar(&c.flavor, "flavor", "", "Give the new instance this `FLAVOR` instead of the old one")
	set.Var(c.networks, "network", "Connect the interfaces of a network to another one, as `OLD=NEW`, or leave them "+
		"out with OLD=; can be repeated")
	set.StringVar(&c.req.VolumeType, "volume-type", "", "Give all new volumes this `TYPE`")
	set.StringVar(&c.req.Zone, "zone", "", "Create the instance or volume in this `ZONE`")
	set.StringVar(&c.project, "project", "", "Create it in this `PROJECT`; for administrators")
	set.BoolVar(&c.req.Stopped, "stopped", false, "Do not start the new instance")
	set.BoolVar(&c.req.InPlace, "in-place", false, "Roll the backup's instance back")
	set.StringVar(&c.instance, "instance", "", "With -in-place, complete the restore to this new `INSTANCE`")
	set.StringVar(&c.req.Volume, "volume", "", "Create a volume with this `NAME`")
	set.Func("disk", "With -volume, the `NUMBER` of the disk; 0 is the root disk", func(text string) error {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return errors.New("want a number from 0")
		}
		c.req.Disk = &n
		return nil
	})
	set.BoolVar(&c.lost, "lost", false, "Restore all that was on fenced hosts")
	set.BoolVar(&c.dryRun, "dry-run", false, "With -lost, only show what would be restored")
	detachFlag(set, &c.detach)
}

func (c *backupRestore) check() error {
	toInstance, toVolume := c.req.Name != "", c.req.Volume != ""
	ways := []bool{toInstance, toVolume, c.req.InPlace, c.lost}
	ways = slices.DeleteFunc(ways, func(given bool) bool { return !given })
	forInstance := c.flavor != "" || len(c.networks) > 0 || c.req.Stopped
	forNew := c.project+c.req.VolumeType+c.req.Zone != ""
	return cmp.Or(
		usageIf(len(ways) != 1, "want one of -name NAME, -in-place, -volume NAME and -lost"),
		usageIf(forInstance && !toInstance, "-flavor, -network and -stopped need -name"),
		usageIf(forNew && !toInstance && !toVolume, "-volume-type, -zone and -project need -name or -volume"),
		usageIf(c.instance != "" && !c.req.InPlace, "-instance needs -in-place"),
		usageIf(c.req.Disk != nil && !toVolume, "-disk needs -volume"),
		usageIf(c.dryRun && !c.lost, "-dry-run needs -lost"),
		usageIf(c.detach && c.lost, "-lost takes several steps, and cannot detach"))
}

// resolve replaces the names in the flags by ids.
func (c *backupRestore) resolve(ctx context.Context, q *request) error {
	var err1, err2, err3 error
	c.req.FlavorID, err1 = q.idOf(ctx, flavorResource, c.flavor)
	c.req.ProjectID, err2 = q.idOf(ctx, projectResource, c.project)
	c.req.InstanceID, err3 = q.idOf(ctx, instanceResource, c.instance)
	if err := cmp.Or(err1, err2, err3); err != nil || len(c.networks) == 0 {
		return err
	}
	in, err := q.networkAPI()
	if err != nil {
		return err
	}
	ofProject := &service{ServiceClient: in.ServiceClient, project: cmp.Or(c.req.ProjectID, in.project)}
	c.req.Networks = map[string]string{}
	for old, name := range c.networks {
		var item record
		if name != "" {
			item, err = networkResource.find(ctx, ofProject, name)
		}
		if err != nil {
			return err
		}
		c.req.Networks[old] = item.text("id")
	}
	return nil
}

func (c *backupRestore) run(ctx context.Context, q *request) error {
	if c.lost != (len(q.args) == 0) {
		return usagef("%s", pick(c.lost, "-lost takes no ID", "missing ID of the backup"))
	}
	if c.lost {
		return q.restoreLost(ctx, c.dryRun)
	}
	if err := c.resolve(ctx, q); err != nil {
		return err
	}
	q.destroys = c.req.InPlace
	return q.eachBackup(ctx, func(item record) error {
		restore, err := q.connection.native.RestoreBackup(ctx, item.text("id"), c.req)
		if err != nil {
			return err
		}
		for _, note := range restore.Notes {
			q.notef("Note: %s", printable(note))
		}
		if restore.VolumeID != "" {
			return c.finishVolume(ctx, q, restore)
		}
		if !c.detach {
			err = q.awaitRestore(ctx, restore, "restore")
		}
		if err != nil && ctx.Err() == nil && !c.req.InPlace {
			q.notef("The instance %s and its volumes remain. Delete them, or fill them with `kilonova backup restore "+
				"-in-place -instance %[1]s %s`.", restore.InstanceID, item.text("id"))
		}
		if err != nil {
			return err
		}
		if c.req.InPlace && !c.detach {
			q.notef("The instance is stopped. `kilonova instance start %s` starts it.", restore.InstanceID)
		}
		name := printable(cmp.Or(c.req.Name, c.instance, item.text("instance_name")))
		return q.print(restore, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", restore.InstanceID, name) })
	})
}

// finishVolume waits for the volume of a restore, and prints it.
func (c *backupRestore) finishVolume(ctx context.Context, q *request, restore api.BackupRestore) error {
	v, err := q.awaitRestoredVolume(ctx, q.connection.native, restore.VolumeID, c.detach)
	if err != nil {
		return err
	}
	return q.print(restore, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", v.ID, printable(v.Name)) })
}

// awaitRestoredVolume waits until a volume has its data. With detach it only looks once.
func (s *session) awaitRestoredVolume(ctx context.Context, client *api.Client, id string,
	detach bool) (v api.Volume, err error) {
	p := startProgress(s.Err, s.Terminal)
	err = pollNative(ctx, func() (_ bool, err error) {
		v, err = client.Volume(ctx, id)
		p.Say("restore: %s", v.Status)
		return detach || v.Status != "creating", err
	})
	if ctx.Err() != nil {
		p.Note("No longer waiting; the restore goes on. `kilonova volume status %s` shows its state.", id)
	}
	p.Stop()
	if err == nil && v.Status == "error" {
		err = fmt.Errorf("the volume could not be restored: `kilonova volume status %s` shows why; then delete it", id)
	}
	return v, err
}

// awaitRestore waits for the operations of a restore: a build or evacuation, the restore itself, and a start.
func (q *request) awaitRestore(ctx context.Context, restore api.BackupRestore, label string) error {
	p := startProgress(q.Err, q.Terminal)
	defer p.Stop()
	var failure error
	err := pollNative(ctx, func() (bool, error) {
		all, err := q.operationsOf(ctx, restore.InstanceID)
		for _, o := range all {
			switch {
			case o.RequestID != restore.RequestID || o.Status == "succeeded":
			case !o.Final():
				p.Say("%s: %s", label, o.Step)
				return false, nil
			default:
				failure = fmt.Errorf("the operation %s of instance %s has the status %s: %s `kilonova operation "+
					"status %s` shows the steps", o.Kind, o.InstanceID, o.Status, sentence(o.Error), o.ID)
			}
		}
		return true, err
	})
	if ctx.Err() != nil {
		p.Note("No longer waiting; the restore goes on. `kilonova operation list -instance=%s` shows its state.",
			restore.InstanceID)
	}
	if err == nil && failure == nil {
		p.Say("%s: done", label)
	}
	return cmp.Or(err, failure)
}
