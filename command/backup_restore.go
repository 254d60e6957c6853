package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &backupRestore{networks: keyValues{}}
		return backupResource.command(definition{name: "restore", usage: "[options] -name NAME|-in-place ID", min: 1,
			max: 1, synopsis: "Restore a backup", output: true, flags: c.flags, check: c.check,
			prose: "With -name, creates an instance with a volume for each disk of the backup, and starts it. It " +
				"gets the old addresses if they are free.\n\nWith -in-place, overwrites the disks of the stopped " +
				"instance of which the backup was made, and keeps all its ids. Everything that was written since " +
				"the backup is lost. There is no confirmation.",
		}, c.run)
	})
}

type backupRestore struct {
	req                       api.BackupRestoreRequest
	flavor, project, instance string
	networks                  keyValues
	detach                    bool
}

func (c *backupRestore) flags(set *flag.FlagSet) {
	set.StringVar(&c.req.Name, "name", "", "Create an instance with this `NAME`")
	set.StringVar(&c.flavor, "flavor", "", "Give the new instance this `FLAVOR` instead of the old one")
	set.Var(c.networks, "network", "Connect the interfaces of a network to another one, as `OLD=NEW`, or leave them "+
		"out with OLD=; can be repeated")
	set.StringVar(&c.req.VolumeType, "volume-type", "", "Give all new volumes this `TYPE`")
	set.StringVar(&c.req.Zone, "zone", "", "Create the instance in this `ZONE`")
	set.StringVar(&c.project, "project", "", "Create the instance in this `PROJECT`; for administrators")
	set.BoolVar(&c.req.Stopped, "stopped", false, "Do not start the new instance")
	set.BoolVar(&c.req.InPlace, "in-place", false, "Roll the backup's instance back")
	set.StringVar(&c.instance, "instance", "", "With -in-place, complete the restore to this new `INSTANCE`")
	detachFlag(set, &c.detach)
}

func (c *backupRestore) check() error {
	forNew := c.flavor+c.project+c.req.VolumeType+c.req.Zone != "" || len(c.networks) > 0 || c.req.Stopped
	return cmp.Or(
		usageIf(c.req.InPlace == (c.req.Name != ""), "want either -name NAME or -in-place"),
		usageIf(c.req.InPlace && forNew, "-flavor, -network, -volume-type, -zone, -project and -stopped need -name"),
		usageIf(!c.req.InPlace && c.instance != "", "-instance needs -in-place"))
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
		if !c.detach {
			err = q.awaitRestore(ctx, restore)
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

// awaitRestore waits for the operations of a restore, which may be a build, the restore itself, and a start.
func (q *request) awaitRestore(ctx context.Context, restore api.BackupRestore) error {
	p := startProgress(q.Err, q.Terminal)
	defer p.Stop()
	var failure error
	err := pollNative(ctx, func() (bool, error) {
		all, err := q.operationsOf(ctx, restore.InstanceID)
		for _, o := range all {
			switch {
			case o.RequestID != restore.RequestID || o.Status == "succeeded":
			case !o.Final():
				p.Say("restore: %s", o.Step)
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
		p.Say("restore: done")
	}
	return cmp.Or(err, failure)
}
