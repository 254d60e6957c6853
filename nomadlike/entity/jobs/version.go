package jobs

import (
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// keptVersions is how many of the newest versions a job keeps, beside those in use.
const keptVersions = 10

// Version is a submitted file with its names resolved. Only its Text changes.
type Version struct {
	structs.Meta
	Key
	Number uint64 `codec:"n"`
	Spec
	// Source is the JSON that was submitted, with hashes in place of user data. It is only shown.
	Source    []byte         `codec:"src,omitempty"`
	CopyOf    uint64         `codec:"of,omitempty"` // the version that a revert went back to
	UserID    structs.UserID `codec:"u,omitempty"`
	CreatedAt structs.Time   `codec:"created,omitempty"`
	Text      *Text          `codec:"text,omitempty"` // nil if the submission had none
}

// Text is the file of a version as its user wrote it. See api.JobSource.
type Text struct {
	Text      string            `codec:"t,omitempty"`
	Variables map[string]string `codec:"v,omitempty"`
	Omitted   []string          `codec:"o,omitempty"`
	Sensitive []string          `codec:"s,omitempty"`
}

// Copy returns the version that a revert to v submits.
func (v *Version) Copy() *Version {
	return &Version{Spec: v.Spec, Source: v.Source, Text: v.Text, CopyOf: v.Number}
}

// Spec is what a version describes. Empty maps and lists are nil, so that specs can be compared.
type Spec struct {
	Groups     []Group     `codec:"g"`
	Batch      bool        `codec:"batch,omitempty"`
	Periodic   *Periodic   `codec:"cron,omitempty"`
	Parameters *Parameters `codec:"params,omitempty"`
}

// RunsAtOnce reports whether each submission starts a run.
func (s *Spec) RunsAtOnce() bool { return s.Batch && s.Periodic == nil && s.Parameters == nil }

// Periodic starts runs at the times of a cron expression.
type Periodic struct {
	Cron     string `codec:"c"`
	TimeZone string `codec:"tz"`
	Overlap  bool   `codec:"o,omitempty"`
}

// Parameters describes what a dispatch gives to a run.
type Parameters struct {
	Required []string          `codec:"r,omitempty"`
	Defaults map[string]string `codec:"d,omitempty"`
	Payload  bool              `codec:"p,omitempty"`
}

// Group describes equal slots.
type Group struct {
	Name      string           `codec:"name"`
	Count     int              `codec:"n"` // in the file; Job.Counts has the present one
	Template  Template         `codec:"t"`
	Networks  []Network        `codec:"nets,omitempty"`
	Volumes   []Volume         `codec:"vols,omitempty"`
	After     []string         `codec:"after,omitempty"` // groups that are deployed or completed first
	Placement Placement        `codec:"place"`
	Checks    []networks.Check `codec:"checks,omitempty"`
	Budget    Budget           `codec:"b"`
	Update    Update           `codec:"u"`
	Repair    Repair           `codec:"r"`
	Batch     Batch            `codec:"batch"`
	// Program is set if Template.Runner is. In a service, the first check is then that of the runner.
	Program *Program `codec:"prog,omitempty" json:",omitempty"`
	// Backup names a backup policy of the project that covers the group's instances.
	Backup string `codec:"bak,omitempty" json:",omitempty"`
	// Balancers are those of a service.
	Balancers []Balancer `codec:"lb,omitempty" json:",omitempty"`
}

// NeedsOfHost returns what the group needs of a host beyond running its guests, or "".
func (g *Group) NeedsOfHost() string {
	switch {
	case g.Program != nil:
		return "the commands and files of jobs"
	case len(g.Balancers) > 0:
		return "the balancers of jobs"
	case len(g.Checks) > 0:
		return "the checks of jobs"
	case g.Batch.RequireResult:
		return "the results of batch jobs"
	}
	return ""
}

// Template describes the instance of a slot.
type Template struct {
	FlavorID    structs.FlavorID  `codec:"fl"`
	ImageID     structs.ImageID   `codec:"img"`
	KeyName     string            `codec:"key,omitempty"`
	PublicKey   string            `codec:"pub,omitempty"`
	UserData    string            `codec:"ud,omitempty"`
	Metadata    map[string]string `codec:"md,omitempty"`
	Hints       map[string]string `codec:"hints,omitempty"`
	Tags        []string          `codec:"tags,omitempty"` // sorted
	ConfigDrive bool              `codec:"cd,omitempty"`
	RootGiB     int64             `codec:"root,omitempty"` // of a root volume; 0 is a local disk

	// Runner says that its guest has one.
	Runner bool `codec:"runner,omitempty" json:",omitempty"`
}

// Network describes a port of a slot.
type Network struct {
	ID             structs.NetworkID `codec:"id"`
	SecurityGroups []string          `codec:"sg,omitempty"`  // ids; nil is the default group
	FloatingFrom   structs.NetworkID `codec:"fip,omitempty"` // the external network of a floating IP
	Addresses      []string          `codec:"ips,omitempty"` // by the index of the slot
}

// Volume describes a volume of a slot.
type Volume struct {
	Name    string               `codec:"n"`
	SizeGiB int64                `codec:"sz"`
	TypeID  structs.VolumeTypeID `codec:"t,omitempty"` // "" is the default type
}

// The attributes of hosts that a Rule names. AttributeLabel is followed by the key of a label.
const (
	AttributeHost  = "host"
	AttributeZone  = "zone"
	AttributeTrait = "trait"
	AttributeLabel = "label."
)

// Placement has the rules for the hosts of a group.
type Placement struct {
	Constraints []Rule `codec:"c,omitempty"`
	Affinities  []Rule `codec:"a,omitempty"`
	Spreads     []Rule `codec:"s,omitempty"`
}

// Rule is about one attribute of hosts.
type Rule struct {
	Attribute string   `codec:"a"`
	Values    []string `codec:"v,omitempty"`   // of a constraint or affinity: the host has one of them
	Not       bool     `codec:"not,omitempty"` // of a constraint: the host has none
	Weight    int      `codec:"w,omitempty"`   // of an affinity, from -100 to 100
	Max       int      `codec:"max,omitempty"` // of a spread: slots for each value; 0 only prefers even numbers
}

// Amount is a number of slots, or a percentage of a group's count.
type Amount struct {
	N       int  `codec:"n,omitempty"`
	Percent bool `codec:"p,omitempty"`
}

// Of returns the number of slots for a count, rounded up.
func (a Amount) Of(count int) int {
	if a.Percent {
		return (a.N*count + 99) / 100
	}
	return a.N
}

// Budget limits what updates and drains do to a group at one time.
type Budget struct {
	MaxUnavailable Amount `codec:"u"`
	MaxSurge       Amount `codec:"s"`
}

// Floor returns the number of available slots that no voluntary action goes below.
func (b Budget) Floor(count int) int { return count - b.MaxUnavailable.Of(count) }

// Class says how much a change does to an instance. A larger one does more.
type Class uint8

// The classes of changes.
const (
	NoChange Class = iota
	InPlace
	Resize
	Rebuild
	Replace
)

func (c Class) String() string {
	return [...]string{"none", "in-place", "resize", "rebuild", "replace"}[c]
}

// Update says how a deployment changes a group.
type Update struct {
	Canary           int           `codec:"c,omitempty"`
	AutoPromote      bool          `codec:"ap,omitempty"`
	AutoRevert       bool          `codec:"ar,omitempty"`
	MinHealthyTime   time.Duration `codec:"mh,omitempty"`
	HealthyDeadline  time.Duration `codec:"hd,omitempty"`
	ProgressDeadline time.Duration `codec:"pd,omitempty"`
	Allow            Class         `codec:"allow,omitempty"`
}

// Repair says what happens to a guest that fails.
type Repair struct {
	Restarts       int           `codec:"n"` // before the instance is replaced
	Delay          time.Duration `codec:"d"` // before the first repair; it doubles with each one
	MaxDelay       time.Duration `codec:"max"`
	UnhealthyAfter time.Duration `codec:"ua,omitempty"` // until a hard reboot; 0 is never
	LostAfter      time.Duration `codec:"la,omitempty"` // until an extra slot covers for it
}

// Batch says how the slots of a run are executed.
type Batch struct {
	Timeout       time.Duration `codec:"t,omitempty"`
	Retries       int           `codec:"r,omitempty"`
	Parallel      int           `codec:"p,omitempty"`
	RequireResult bool          `codec:"rr,omitempty"`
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

var versionTable = state.NewTable("job_versions", func(v *Version) []string { return v.numbered(v.Number) })

// GetVersion returns a version of a job, or nil.
func GetVersion(r state.Reader, k Key, number uint64) *Version {
	return getNumbered(versionTable, r, k, number)
}

// CurrentVersion returns the version that a job has, or nil for a job that is not stored yet.
func CurrentVersion(r state.Reader, j *Job) *Version { return GetVersion(r, j.Key, j.Version) }

// Versions iterates over the versions that a job keeps, the oldest first.
func Versions(r state.Reader, k Key) iter.Seq[*Version] { return allOf(versionTable, r, k) }

// NewestWith returns the newest version of a job that has a group, or nil. That is not the job's own version
// for a group that its file has dropped, and that stays until the deployment has succeeded.
func NewestWith(r state.Reader, k Key, group string) (newest *Version) {
	for v := range Versions(r, k) {
		if v.Group(group) != nil {
			newest = v
		}
	}
	return newest
}

// StableVersion returns the newest version whose deployment has succeeded, or nil.
func StableVersion(r state.Reader, k Key) (v *Version) {
	for d := range Deployments(r, k) {
		if d.Stable {
			v = GetVersion(r, k, d.Version)
		}
	}
	return v
}

// addVersion gives j its next version and deploys it. The caller stores j.
func addVersion(tx *state.Txn, j *Job, v *Version) {
	cancelDeployment(tx, j, "a newer version was submitted")
	j.Version++
	v.Meta, v.Key, v.Number, v.UserID, v.CreatedAt = structs.Meta{}, j.Key, j.Version, j.Owner.UserID, j.UpdatedAt
	versionTable.Put(tx, v)
	if !v.Batch {
		deploy(tx, j, false)
	}
	used := map[uint64]bool{}
	if stable := StableVersion(tx, j.Key); stable != nil {
		used[stable.Number] = true
	}
	for s := range Slots(tx, j.Key) {
		used[s.Version] = true
		if s.Prior != nil {
			used[s.Prior.Version] = true
		}
	}
	for _, old := range slices.Collect(Versions(tx, j.Key)) {
		if old.Number+keptVersions <= j.Version && !used[old.Number] {
			deleteVersion(tx, old)
		}
	}
}

func deleteVersion(tx *state.Txn, v *Version) {
	versionTable.Delete(tx, v.numbered(v.Number)...)
	deploymentTable.Delete(tx, v.numbered(v.Number)...)
	deleteLogs(tx, v.numbered(v.Number)...)
	if len(v.SecretFiles()) > 0 {
		pruneSecrets(tx, v.ProjectID)
	}
}
