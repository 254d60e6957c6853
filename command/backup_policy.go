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
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

var backupPolicyResource = newResource(resource{word: "backup policy", noun: "backup policy",
	api: (*connection).nativeAPI, path: "v1/backup-policies", many: "policies", byName: unfiltered,
	allProjects: url.Values{"all_projects": {"true"}}})

type backupPolicyView struct {
	Name        string     `json:"name" column:"Name"`
	Cron        string     `json:"cron" column:"Cron"`
	Keep        backupKeep `json:"keep" column:"Keep"`
	Target      string     `json:"target" column:"Target"`
	Instances   int        `json:"instances" column:"Instances"`
	Overdue     int        `json:"overdue" column:"Overdue"`
	NextRun     timeText   `json:"next_run" column:"Next run"`
	ID          string     `json:"id"`
	ProjectID   string     `json:"project_id"`
	TimeZone    string     `json:"time_zone"`
	Tag         string     `json:"tag"`
	AllProjects bool       `json:"all_projects"`
	Exclude     []string   `json:"exclude"`
}

func init() {
	r := backupPolicyResource
	registerParent(groupNone, r.word, "Manage schedules of backups",
		"Manages the policies that back instances up on a schedule, and expire old backups.")
	register(backupPolicySetCommand)
	register(backupPolicyRunCommand)
	register(func() *definition { return listCommand[backupPolicyView](r, "Lists the policies of the project.") })
	register(func() *definition {
		return deleteCommand(r, "Deletes policies. Their backups stay until they are deleted.", nil)
	})
	register(func() *definition {
		return r.command(definition{name: "status", usage: "[options] ID|NAME", min: 1, max: 1, output: true,
			synopsis: "Show a backup policy", prose: "Shows a policy, and why instances lack a current backup.",
		}, showBackupPolicy)
	})
}

// backupKeep is the flag -keep.
type backupKeep api.BackupKeep

var keepUnits = []string{"last", "hourly", "daily", "weekly", "monthly", "yearly"}

// counts returns the fields in the order of keepUnits.
func (k *backupKeep) counts() []*int {
	return []*int{&k.Last, &k.Hourly, &k.Daily, &k.Weekly, &k.Monthly, &k.Yearly}
}

func (k backupKeep) String() string {
	var parts []string
	for i, n := range k.counts() {
		if *n != 0 {
			parts = append(parts, fmt.Sprintf("%s=%d", keepUnits[i], *n))
		}
	}
	return strings.Join(parts, ",")
}

// Set reads a list such as daily=7,weekly=4.
func (k *backupKeep) Set(text string) error {
	for part := range strings.SplitSeq(text, ",") {
		unit, count, _ := strings.Cut(part, "=")
		i := slices.Index(keepUnits, strings.ToLower(strings.TrimSpace(unit)))
		n, err := strconv.Atoi(strings.TrimSpace(count))
		if i < 0 || err != nil || n < 0 {
			return fmt.Errorf("invalid %q (want a list such as daily=7,weekly=4, with %s)", part, joined(keepUnits))
		}
		if *k.counts()[i] != 0 {
			return fmt.Errorf("%s is given twice", keepUnits[i])
		}
		*k.counts()[i] = n
	}
	return nil
}

func backupPolicySetCommand() *definition {
	var spec api.BackupPolicySpec
	var exclude texts
	return backupPolicyResource.command(definition{name: "set", usage: "[options] -cron CRON -keep COUNTS NAME",
		min: 1, max: 1, synopsis: "Create or replace a backup policy", output: true, required: []string{"cron", "keep"},
		prose: "Backs up the instances of the project on a schedule. Of each instance it keeps the newest backup " +
			"of so many days, weeks and months, and deletes its other ones. A smaller -keep also applies to the " +
			"backups that the policy has already. The command says how many backups a change expires, and how many " +
			"instances it drops. Without -target the policy follows the default target.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&spec.Cron, "cron", "", "Minute, hour, day, month and weekday as a `CRON` expression, such "+
				"as '0 2 * * *'")
			set.StringVar(&spec.TimeZone, "time-zone", "", "The `TIMEZONE` of -cron and -keep. Default: UTC")
			set.Var((*backupKeep)(&spec.Keep), "keep", "`COUNTS` of backups, such as daily=7,weekly=4,monthly=6; also "+
				"last, hourly and yearly")
			set.StringVar(&spec.Tag, "tag", "", "Back up only the instances with this `TAG`")
			set.BoolVar(&spec.AllProjects, "all-projects", false, "Back up the instances of all projects, the volumes "+
				"that no guest uses, and the cloud's state with its images and objects; for administrators")
			set.Var(&exclude, "exclude", "Leave out the instance with this `NAME|ID`, or the volume, host "+
				"or project with this id. Repeatable")
			targetFlag(set, &spec.Target)
		},
	}, func(ctx context.Context, q *request) error {
		for i, asked := range exclude {
			if id, err := q.idOf(ctx, instanceResource, asked); err == nil { // the server checks the others
				exclude[i] = id
			}
		}
		spec.Exclude = api.ListOf(exclude)
		p, err := q.connection.native.SetBackupPolicy(ctx, q.args[0], spec)
		if err != nil {
			return err
		}
		if p.Expiring > 0 {
			q.notef("Warning: this change expires %s within 15 minutes.", count(p.Expiring, "backup"))
		}
		if p.Dropped > 0 {
			q.notef("Warning: this change ends the backups of %d instances or volumes. Their old backups stay.",
				p.Dropped)
		}
		return q.print(p, func(w io.Writer) {
			_, _ = fmt.Fprintf(w, "%s  %s, next run %s\n", p.Name, sourcesOf(p), moment(p.NextRun.Time))
		})
	})
}

// sourcesOf says what a policy selects.
func sourcesOf(p api.BackupPolicy) string {
	instances := fmt.Sprint(p.Instances, pick(p.Instances == 1, " instance", " instances"))
	if !p.AllProjects {
		return instances
	}
	return fmt.Sprintf("the cloud, %s and %d detached %s", instances, p.Volumes, pick(p.Volumes == 1, "volume", "volumes"))
}

func printOverdue(w io.Writer, p api.BackupPolicy) {
	printSources(w, "Overdue", p.OverdueInstances)
	printSources(w, "Skipped", p.SkippedInstances)
}

func printSources(w io.Writer, title string, all []api.OverdueInstance) {
	rows := [][]string{{title, "ID", "Name", "Last backup", "Reason"}}
	for _, o := range all {
		rows = append(rows, []string{o.Kind, o.ID, o.Name, cmp.Or(moment(o.LastBackup.Time), "never"), o.Reason})
	}
	if len(rows) > 1 {
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	}
}

func backupPolicyRunCommand() *definition {
	var detach bool
	return backupPolicyResource.command(definition{name: "run", usage: "[options] ID|NAME", min: 1, max: 1,
		synopsis: "Make the backups of a policy at once", output: true,
		prose: "Makes all backups of a policy as at a time of its schedule, and waits for them. It fails if one " +
			"does, or if it makes none. They count for -keep like the others.",
		flags: func(set *flag.FlagSet) { detachFlag(set, &detach) },
	}, func(ctx context.Context, q *request) error {
		id, err := q.idOf(ctx, backupPolicyResource, q.args[0])
		if err != nil {
			return err
		}
		p, err := q.connection.native.RunBackupPolicy(ctx, id)
		if err == nil && !detach {
			p, err = q.awaitPolicy(ctx, id)
		}
		if err != nil {
			return err
		}
		err = q.print(p, func(w io.Writer) {
			_, _ = fmt.Fprintf(w, "%s  %s\n", p.Name, sourcesOf(p))
			printOverdue(w, p)
		})
		switch {
		case err != nil:
			return err
		case !p.AllProjects && p.Instances == p.Skipped:
			return errors.New("the policy has made no backup: it covers no instance that can be backed up")
		case !detach && p.Overdue > 0:
			return fmt.Errorf("%d of the backups have failed; the policy tries them again", p.Overdue)
		}
		return nil
	})
}

func (q *request) awaitPolicy(ctx context.Context, id string) (p api.BackupPolicy, err error) {
	line := startProgress(q.Err, q.Terminal)
	defer line.Stop()
	err = pollNative(ctx, func() (_ bool, err error) {
		p, err = q.connection.native.BackupPolicy(ctx, id)
		if err == nil {
			line.Say("backups: %d to go", p.Pending)
		}
		return p.Pending == 0, err
	})
	if ctx.Err() != nil {
		line.Note("No longer waiting; the backups go on. `kilonova backup policy status %s` shows their state.", id)
	}
	return p, err
}

func showBackupPolicy(ctx context.Context, q *request) error {
	return q.each(ctx, backupPolicyResource, q.args, func(item record) error {
		var p api.BackupPolicy
		if err := item.into(&p); err != nil {
			return err
		}
		return q.print(p, func(w io.Writer) {
			details(w, [][2]string{{"Name", p.Name}, {"ID", p.ID}, {"Cron", p.Cron}, {"Time zone", p.TimeZone},
				{"Keep", backupKeep(p.Keep).String()}, {"Target", cmp.Or(p.Target, "the default")}, {"Tag", p.Tag},
				{"Exclude", joined(p.Exclude.All())},
				{"All projects", yesNo(p.AllProjects)}, {"Next run", moment(p.NextRun.Time)},
				{"Instances", strconv.Itoa(p.Instances)}, {"Volumes", strconv.Itoa(p.Volumes)},
				{"Pending", strconv.Itoa(p.Pending)}, {"Overdue", strconv.Itoa(p.Overdue)}})
			printOverdue(w, p)
		})
	})
}
