package jobs

import (
	"cmp"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxKeptBytes limits the kept logs of a project. The oldest ones make room.
const maxKeptBytes = 1 << 30

// OutputRequest asks a host for the output of a guest's command from an offset on.
type OutputRequest struct {
	HostID     structs.HostID     `codec:"h"`
	InstanceID structs.InstanceID `codec:"i"`
	Offset     int64              `codec:"o,omitempty"`
}

// Output is a part of what a command has written. A line in it marks each gap.
type Output struct {
	Data []byte `codec:"d,omitempty"`
	End  int64  `codec:"e,omitempty"` // the offset after it
}

// KeptLog has the output and the console of a guest whose run has ended, or whose version has failed. It goes
// with that run or version.
type KeptLog struct {
	structs.Meta
	Key
	Version    uint64             `codec:"v"`
	Run        uint64             `codec:"run,omitempty"`
	Group      string             `codec:"g"`
	Slot       string             `codec:"s"`
	InstanceID structs.InstanceID `codec:"i"`
	// Data has OutputSize bytes of output, which end at the offset OutputEnd, and then the console.
	Data       objects.Piece `codec:"d"`
	OutputSize int64         `codec:"os,omitempty"`
	OutputEnd  int64         `codec:"oe,omitempty"`
	CreatedAt  structs.Time  `codec:"created"`
}

func (l *KeptLog) id() []string {
	return append(l.numbered(l.Version), state.Ascending(int64(l.Run)), string(l.InstanceID))
}

// logUsage is the size of a project's kept logs.
type logUsage struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Bytes     int64             `codec:"b"`
}

var (
	logTable = state.NewTable("job_logs", (*KeptLog).id,
		state.NewIndex("age", func(v *KeptLog, keys *state.Keys) {
			keys.Add(string(v.ProjectID), state.Ascending(int64(v.CreatedAt)))
		}),
		state.NewIndex("slot", func(v *KeptLog, keys *state.Keys) {
			keys.Add(string(v.ProjectID), v.Job, v.Slot, state.Ascending(int64(v.CreatedAt)))
		}))
	logUsageTable = state.NewTable("job_log_usages", func(v *logUsage) []string {
		return []string{string(v.ProjectID)}
	})
)

// KeptLogs iterates over the kept logs of a job, by slot and age.
func KeptLogs(r state.Reader, k Key) iter.Seq[*KeptLog] {
	return logTable.Scan(r, "slot", string(k.ProjectID), k.Job)
}

// LastKeptLog returns the newest kept log of the slot with a name, or nil. 0 is any version, and "" any instance.
func LastKeptLog(r state.Reader, k Key, slot string, version uint64, id structs.InstanceID) (last *KeptLog) {
	for l := range logTable.Scan(r, "slot", string(k.ProjectID), k.Job, slot) {
		if l.Version == cmp.Or(version, l.Version) && l.InstanceID == cmp.Or(id, l.InstanceID) {
			last = l
		}
	}
	return last
}

// LogKeep stores a log whose blob is written, in place of an earlier one of its instance and version. It does nothing
// if the run or version is gone.
var LogKeep = fsm.RegisterOnce(962, "job-log-keep", func(tx *state.Txn, l *KeptLog) (fsm.None, error) {
	if GetVersion(tx, l.Key, l.Version) == nil || (l.Run > 0 && GetRun(tx, l.Key, l.Run) == nil) {
		return fsm.None{}, nil
	}
	if err := objects.AddBlob(tx, l.Data); err != nil {
		return fsm.None{}, err
	}
	deleteLogs(tx, l.id()...)
	logTable.Put(tx, l)
	used := chargeLogs(tx, l.ProjectID, l.Data.Size)
	for used > maxKeptBytes {
		oldest := logTable.First(tx, "age", string(l.ProjectID))
		deleteLogs(tx, oldest.id()...)
		used -= oldest.Data.Size
	}
	return fsm.None{}, nil
})

// chargeLogs adds to the usage of a project, and returns the sum.
func chargeLogs(tx *state.Txn, p structs.ProjectID, bytes int64) int64 {
	old := logUsageTable.Get(tx, string(p))
	if old != nil {
		bytes += old.Bytes
	}
	if bytes > 0 {
		logUsageTable.Put(tx, &logUsage{ProjectID: p, Bytes: bytes})
	} else if old != nil {
		logUsageTable.Delete(tx, string(p))
	}
	return bytes
}

func deleteLogs(tx *state.Txn, prefix ...string) {
	for l := range logTable.Scan(tx, "id", prefix...) {
		objects.ReleaseBlob(tx, l.Data)
		chargeLogs(tx, l.ProjectID, -l.Data.Size)
		logTable.Delete(tx, l.id()...)
	}
}
