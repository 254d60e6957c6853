package jobs

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Version is a submitted file with its names resolved. It never changes.
type Version struct {
	structs.Meta
	Key
	Number uint64  `codec:"n"`
	Groups []Group `codec:"g"`
}

// Group describes equal slots.
type Group struct {
	Name     string    `codec:"name"`
	Count    int       `codec:"n"` // in the file; Job.Counts has the present one
	Template Template  `codec:"t"`
	Networks []Network `codec:"nets,omitempty"`
	Repair   Repair    `codec:"r"`
}

// Template describes the instance of a slot. Empty maps and lists are nil, so templates can be compared.
type Template struct {
	FlavorID    structs.FlavorID  `codec:"fl"`
	ImageID     structs.ImageID   `codec:"img"`
	KeyName     string            `codec:"key,omitempty"`
	PublicKey   string            `codec:"pub,omitempty"`
	UserData    string            `codec:"ud,omitempty"`
	Metadata    map[string]string `codec:"md,omitempty"`
	Hints       map[string]string `codec:"hints,omitempty"`
	Tags        []string          `codec:"tags,omitempty"`
	ConfigDrive bool              `codec:"cd,omitempty"`
	RootGiB     int64             `codec:"root,omitempty"` // of a root volume; 0 is a local disk
}

// Network describes a port of a slot.
type Network struct {
	ID             structs.NetworkID `codec:"id"`
	SecurityGroups []string          `codec:"sg,omitempty"` // ids; nil is the default group
}

// Repair says what happens to a guest that fails.
type Repair struct {
	Restarts int           `codec:"n"` // before the instance is replaced
	Delay    time.Duration `codec:"d"` // before the first repair; it doubles with each one
	MaxDelay time.Duration `codec:"max"`
}

// Group returns the group with a name, or nil. v may be nil.
func (v *Version) Group(name string) *Group {
	for i := 0; v != nil && i < len(v.Groups); i++ {
		if v.Groups[i].Name == name {
			return &v.Groups[i]
		}
	}
	return nil
}

var versionTable = state.NewTable("job_versions", func(v *Version) []string {
	return []string{string(v.ProjectID), v.Job, state.Ascending(int64(v.Number))}
})

// CurrentVersion returns the version that a job has.
func CurrentVersion(r state.Reader, j *Job) *Version {
	return versionTable.Get(r, string(j.ProjectID), j.Job, state.Ascending(int64(j.Version)))
}

func deleteVersion(tx *state.Txn, j *Job) {
	versionTable.Delete(tx, string(j.ProjectID), j.Job, state.Ascending(int64(j.Version)))
}
