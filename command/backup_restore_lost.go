package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

// lostRestored is the status of an instance or volume that is back.
const lostRestored = "restored"

// restoreLost restores all that was on fenced hosts, and prints what has become of each.
func (q *request) restoreLost(ctx context.Context, dryRun bool) error {
	all, err := q.beginLost(ctx, dryRun)
	for i := 0; i < len(all) && err == nil; i++ {
		item := &all[i]
		switch {
		case item.Status == api.LostWaiting: // the servers have stopped listing it
			item.Status, item.Note = api.LostFailed, "the cluster has evacuated it by itself: stop it, and roll it back"
		case item.Status != api.LostRestoring:
		case dryRun:
			item.Status = "would restore"
		default:
			item.Status = lostRestored
			restore := api.BackupRestore{InstanceID: item.ID, RequestID: item.RequestID}
			if failure := q.awaitRestore(ctx, restore, printable(item.Name)); failure != nil {
				item.Status, item.Note = api.LostFailed, failure.Error()
			}
			err = ctx.Err()
		}
	}
	if err != nil {
		return err
	}
	rows, left := [][]string{{"Kind", "ID", "Name", "Backup", "Status", "Note"}}, 0
	for _, item := range all {
		rows = append(rows, []string{item.Kind, item.ID, item.Name, moment(item.BackupAt.Time), item.Status, item.Note})
		if slices.Contains([]string{api.LostNoBackup, api.LostRefused, api.LostFailed}, item.Status) {
			left++
		}
	}
	if len(all) == 0 {
		q.notef("Nothing is lost: no instance or volume depends on a host that is down.")
	}
	if err := q.print(all, func(w io.Writer) { table(w, rows) }); err != nil || left == 0 {
		return err
	}
	return fmt.Errorf("%d of %d cannot be restored", left, len(all))
}

// beginLost returns when the volumes are restored, and the restores of all instances have begun.
func (q *request) beginLost(ctx context.Context, dryRun bool) (all []api.LostRestore, err error) {
	p := startProgress(q.Err, q.Terminal)
	defer p.Stop()
	all = []api.LostRestore{}
	req, position := api.LostRestoreRequest{DryRun: dryRun}, map[string]int{}
	err = pollNative(ctx, func() (bool, error) {
		listed, err := q.connection.native.RestoreLost(ctx, req)
		if err != nil {
			return false, err
		}
		for i := range all { // a volume that is back is not listed again
			if all[i].Kind == "volume" && all[i].Status == api.LostRestoring {
				all[i].Status = lostRestored
			}
		}
		filling := 0
		for _, item := range listed {
			i, known := position[item.ID]
			if !known {
				i, position[item.ID] = len(all), len(all)
				all = append(all, item)
			}
			item.BackupAt, item.Note = cmp.Or(item.BackupAt, all[i].BackupAt), cmp.Or(item.Note, all[i].Note)
			all[i] = item
			if item.Status != api.LostRestoring {
				continue
			}
			if !slices.Contains(req.Begun, item.ID) {
				req.Begun = append(req.Begun, item.ID)
			}
			if item.Kind == "volume" {
				filling++
			}
		}
		if filling > 0 && !dryRun {
			p.Say("restore: %s to fill", count(filling, "volume"))
		}
		return dryRun || filling == 0, nil
	})
	if ctx.Err() != nil {
		p.Note("No longer waiting. What has begun goes on; repeat the command for the rest.")
	}
	return all, err
}
