package backups

import (
	"cmp"
	"iter"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// StepSaveCloud is the only step of CloudTask.
const StepSaveCloud steps.Name = "save"

func runningClouds(r state.Reader) iter.Seq[*Backup] {
	return state.Where(WithStatus(r, Creating), func(b *Backup) bool { return b.Kind == KindCloud })
}

// HoldsData reports whether a backup of the cloud is being made. It reads the state after it has begun, so the
// servers must meanwhile remove no data of deleted images and objects. r must be no older than their deletion.
func HoldsData(r state.Reader) bool {
	for range runningClouds(r) {
		return true
	}
	return false
}

// PreferServer names the server that is asked first for the tasks of a folder.
func PreferServer(tx *state.Txn, k Key, id structs.ServerID) {
	editFolder(tx, k, func(f *Folder) { f.ServerID = id })
}

// CloudTask makes a backup of the cloud. Its subject is the backup's id.
var CloudTask = tasks.Register(tasks.Kind{
	Name: "backup-cloud", Table: oneStep(StepSaveCloud, 7*24*time.Hour),
	Wants: func(r state.Reader, subject string) bool {
		b := Get(r, structs.InstanceBackupID(subject))
		return b != nil && b.Kind == KindCloud && b.Status == Creating
	},
	Open: func(r state.Reader) iter.Seq2[string, structs.ServerID] {
		return func(yield func(string, structs.ServerID) bool) {
			for b := range runningClouds(r) {
				if !yield(string(b.ID), GetFolder(r, b.Key).ServerID) {
					return
				}
			}
		}
	},
	Ended: func(tx *state.Txn, t *tasks.Task, _ structs.Time) {
		text := t.Error
		if len(t.History) > 0 { // later attempts may be those of servers without the target
			text = cmp.Or(t.History[0].Error, text)
		}
		End(tx, structs.InstanceBackupID(t.Subject), Failed, text, text)
	},
})
