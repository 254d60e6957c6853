package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

var backupResource = newResource(resource{word: "backup", noun: "backup", api: (*connection).nativeAPI,
	path: "v1/backups", many: "backups", byName: unfiltered, allProjects: url.Values{"all_projects": {"true"}}})

type backupView struct {
	ID          string   `json:"id" column:"ID"`
	Kind        string   `json:"kind" column:"Kind"`
	Source      string   `json:"source_name" column:"Source"`
	Created     timeText `json:"created_at" column:"Created"`
	Status      string   `json:"status" column:"Status"`
	Data        size     `json:"data_bytes" column:"Data"`
	Policy      string   `json:"policy" column:"Policy"`
	Target      string   `json:"target" column:"Target"`
	Kept        string   `json:"kept"`
	LeftOut     []string `json:"left_out"`
	SourceID    string   `json:"source_id"`
	InstanceID  string   `json:"instance_id"`
	Instance    string   `json:"instance_name"`
	ProjectID   string   `json:"project_id"`
	Disks       int      `json:"disks"`
	Size        size     `json:"size_bytes"`
	Consistency string   `json:"consistency"`
	LostFiles   int      `json:"lost_files"`
	Verified    timeText `json:"verified_at"`
	Error       string   `json:"error"`
	UpkeepError string   `json:"upkeep_error"`
}

func init() {
	registerParent(groupUse, "backup", "Back up and restore instances",
		"Backs up instances with all their disks, and restores them.")
	register(backupCreateCommand)
	register(backupListCommand)
	register(backupVerifyCommand)
	register(backupDeleteCommand)
	register(func() *definition {
		return backupResource.command(definition{name: "status", usage: "[options] ID", min: 1, max: 1, output: true,
			synopsis: "Show a backup", prose: "Shows a backup, with the fields that its list leaves out.",
		}, func(ctx context.Context, q *request) error {
			return q.eachBackup(ctx, func(item record) error { return printDetails[backupView](q.session, item) })
		})
	})
}

// eachBackup is each for the backups in the arguments. An administrator may also give the beginning of the id of
// another project's backup.
func (q *request) eachBackup(ctx context.Context, steps ...func(record) error) error {
	ids := slices.Clone(q.args)
	for i, asked := range ids {
		if uuids.Valid(asked) {
			continue
		}
		least := pick(q.destroys, safePrefix, 4)
		if len(asked) < least || !idPrefix.MatchString(asked) {
			return fmt.Errorf("invalid backup %q (want %d or more characters of an id from `kilonova backup list`)",
				asked, least)
		}
		all, _ := q.connection.native.Backups(ctx, api.BackupFilter{AllProjects: true}) // others are refused
		all = slices.DeleteFunc(all, func(b api.Backup) bool { return !beginsWith(b.ID, asked) })
		if len(all) == 1 {
			ids[i] = all[0].ID
		}
	}
	return q.each(ctx, backupResource, ids, steps...)
}

func backupCreateCommand() *definition {
	var req api.BackupRequest
	var detach bool
	return backupResource.command(definition{name: "create", usage: "[options] INSTANCE", min: 1, max: 1,
		synopsis: "Back up an instance", output: true,
		prose: "Copies all disks of an instance as of one moment, and waits for that. A running guest goes on. " +
			"The backup stays until it is deleted.",
		flags: func(set *flag.FlagSet) {
			targetFlag(set, &req.Target)
			detachFlag(set, &detach)
		},
	}, func(ctx context.Context, q *request) (err error) {
		req.InstanceID, err = q.idOf(ctx, instanceResource, q.args[0])
		if err != nil {
			return err
		}
		b, err := q.connection.native.CreateBackup(ctx, req)
		if err != nil {
			return err
		}
		item, err := q.await(ctx, backupResource, q.in, b.ID, "backup", func(item record) (bool, error) {
			switch status := item.text("status"); {
			case detach || status == "available":
				return true, nil
			case status == "creating":
				return false, nil
			}
			return false, backupFault(item)
		})
		if err != nil {
			return err
		}
		view, err := viewOf[backupView](item)
		if err != nil {
			return err
		}
		if len(view.LeftOut) > 0 {
			q.notef("Note: the backup leaves out %s.", printable(joined(view.LeftOut)))
		}
		return q.print(view, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", view.ID, printable(view.Instance)) })
	})
}

func targetFlag(set *flag.FlagSet, value *string) {
	set.StringVar(value, "target", "", "Write to the target with this `NAME` instead of the default one")
}

// backupFault returns why a backup is not available. item may be nil.
func backupFault(item record) error {
	if item == nil {
		return errors.New("the backup was deleted")
	}
	reason := cmp.Or(item.text("error"), "its target has no manifest for it")
	return fmt.Errorf("the backup has the status %s: %s", item.text("status"), reason)
}

func backupListCommand() *definition {
	var allProjects bool
	return backupResource.command(definition{name: "list", usage: "[options] [INSTANCE]", max: 1, output: true,
		synopsis: "List backups",
		prose: "Lists the backups of the project or of an instance, newest first. Name a deleted instance by its " +
			"last name or its id; the name or id of a volume works too. Those of the cloud need -all-projects.",
		flags: func(set *flag.FlagSet) { allProjectsFlag(set, backupResource, &allProjects) },
	}, func(ctx context.Context, q *request) error {
		items, err := backupResource.list(ctx, q.in, pick(allProjects, backupResource.allProjects, nil), true)
		if err != nil {
			return err
		}
		if len(q.args) > 0 {
			id, err := q.idOf(ctx, instanceResource, q.args[0])
			items = backupsOf(items, q.args[0], id)
			if err != nil && len(items) == 0 { // otherwise it was deleted
				return err
			}
		}
		for _, item := range items {
			if why := item.text("kept"); why != "" {
				defer q.notef("Note: %s of %s is %s.", item.text("id"), printable(item.text("source_name")), why)
			}
		}
		return printList[backupView](q.session, items)
	})
}

// backupsOf returns the backups of the instance with an id, and those of sources that had the name or id asked.
func backupsOf(all []record, asked, id string) []record {
	found := []record{}
	for _, item := range all {
		own := item.text("source_id")
		if own == id || item.text("source_name") == asked || (idPrefix.MatchString(asked) && beginsWith(own, asked)) {
			found = append(found, item)
		}
	}
	return found
}

func backupVerifyCommand() *definition {
	return backupResource.command(definition{name: "verify", usage: "[options] ID...", min: 1, max: -1,
		synopsis: "Check that backups can be read",
		prose: "Has a server read all data of a backup, and of its source's others in that target. It fails " +
			"if the backup is damaged. The cluster also does this once a week.",
	}, func(ctx context.Context, q *request) error {
		begin := func(item record) error {
			_, err := q.connection.native.VerifyBackup(ctx, item.text("id"))
			return err
		}
		return q.eachBackup(ctx, begin, func(item record) error { return q.awaitVerification(ctx, item.text("id")) })
	})
}

func (q *request) awaitVerification(ctx context.Context, id string) error {
	p := startProgress(q.Err, q.Terminal)
	defer p.Stop()
	p.Say("verify: reading")
	var b api.Backup
	err := pollNative(ctx, func() (_ bool, err error) {
		b, err = q.connection.native.Backup(ctx, id)
		return !b.Verifying, err
	})
	switch {
	case ctx.Err() != nil:
		p.Note("No longer waiting; the work goes on. `kilonova backup status %s` shows its result.", id)
		return ctx.Err()
	case err != nil:
		return err
	case b.UpkeepError != "":
		return fmt.Errorf("cannot verify the backup: %s", b.UpkeepError)
	case b.Status != "available":
		return fmt.Errorf("the backup has the status %s: %s", b.Status, b.Error)
	}
	p.Say("verify: intact")
	return nil
}

func backupDeleteCommand() *definition {
	var forget bool
	return backupResource.command(definition{name: "delete", usage: "[options] ID...", min: 1, max: -1,
		synopsis: "Delete backups",
		prose: "Deletes backups, and waits until their data is removed. The other backups of their sources stay " +
			"whole. There is no confirmation.",
		flags: func(set *flag.FlagSet) {
			set.BoolVar(&forget, "forget", false, "Remove only the record, for a target that is gone; for "+
				"administrators")
		},
	}, func(ctx context.Context, q *request) error {
		begin := func(item record) error { return q.connection.native.DeleteBackup(ctx, item.text("id"), forget) }
		return q.eachBackup(ctx, begin, func(item record) error {
			_, err := q.await(ctx, backupResource, q.in, item.text("id"), "delete", isPruned)
			if err == nil {
				q.notef("Deleted: %s.", backupResource.label(item))
			}
			return err
		})
	})
}

func isPruned(item record) (bool, error) {
	if text := item.text("upkeep_error"); text != "" {
		return false, fmt.Errorf("cannot remove its data, and the cluster goes on trying: %s", text)
	}
	return item == nil, nil
}
