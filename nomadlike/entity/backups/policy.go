package backups

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxPolicies limits the policies of a project.
const MaxPolicies = 20

// Policy says when instances are backed up, and which of those backups stay.
type Policy struct {
	structs.Meta
	// ID derives from project and name. So a policy may have the id of a deleted one, whose backups are not its own.
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	Name      string            `codec:"n"`
	UserID    structs.UserID    `codec:"u"` // who has set it last
	Cron      string            `codec:"cron"`
	TimeZone  string            `codec:"tz"`
	Keep      Keep              `codec:"k"`
	// Target "" follows the default target.
	Target string `codec:"t"`
	// Tag selects instances; "" selects all.
	Tag string `codec:"tag,omitempty"`
	// AllProjects also selects the cloud itself, and the volumes that no guest uses.
	AllProjects bool         `codec:"all,omitempty"`
	CreatedAt   structs.Time `codec:"created"`
	// Inherited says that Target may be a default which an earlier format has stored in the policy.
	Inherited bool `codec:"inh,omitempty" since:"19"`
	// Exclude has the ids of instances, volumes, projects and hosts that the policy leaves out.
	Exclude []string `codec:"ex,omitempty" since:"19"`
	// AskedAt is when a user has last asked for a run outside of the schedule, and AskedIndex is the log index of that.
	AskedAt    structs.Time `codec:"ask,omitempty"`
	AskedIndex uint64       `codec:"askx,omitempty" since:"19"`
}

// Excludes reports whether the policy leaves out any of the ids.
func (p *Policy) Excludes(ids ...string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(p.Exclude, id) })
}

// markInherited marks the policies whose target may be the one in a server's data directory. Only a server knows
// whether an operator has given such a name to another target.
func markInherited(tx *state.Txn) {
	for _, old := range slices.Collect(Policies(tx)) {
		if old.Target == "local" || strings.HasPrefix(old.Target, "local-") {
			p := *old
			p.Inherited = true
			policyTable.Put(tx, &p)
		}
	}
}

// Keep counts the backups of an instance that stay: the last ones, and the newest one in each of so many hours,
// days, weeks, months and years that have one.
type Keep struct {
	Last    int `codec:"l,omitempty"`
	Hourly  int `codec:"h,omitempty"`
	Daily   int `codec:"d,omitempty"`
	Weekly  int `codec:"w,omitempty"`
	Monthly int `codec:"m,omitempty"`
	Yearly  int `codec:"y,omitempty"`
}

var policyTable = state.NewTable("backup_policies", func(v *Policy) []string { return []string{v.ID} },
	state.NewIndex("project", func(v *Policy, keys *state.Keys) { keys.Add(string(v.ProjectID), v.Name) }))

// GetPolicy returns a policy, or nil.
func GetPolicy(r state.Reader, id string) *Policy { return policyTable.Get(r, id) }

// Policies iterates over all policies, by project and name.
func Policies(r state.Reader) iter.Seq[*Policy] { return policyTable.Scan(r, "project") }

// PoliciesOf iterates over a project's policies, by name.
func PoliciesOf(r state.Reader, p structs.ProjectID) iter.Seq[*Policy] {
	return policyTable.Scan(r, "project", string(p))
}

// PolicyRequest sets a policy, or deletes the one with its id. Its backups stay.
type PolicyRequest struct {
	Policy Policy `codec:"p"`
	Delete bool   `codec:"d,omitempty"`
	// Run changes only AskedAt and AskedIndex of the policy with the id.
	Run bool `codec:"run,omitempty"`
	// Admin allows a change of a policy for all projects.
	Admin bool `codec:"adm,omitempty"`
}

// PolicySet applies a PolicyRequest. Too many policies are KindQuota. A policy for all projects stays one:
// anything else is KindConflict.
var PolicySet = fsm.RegisterOnce(987, "backup-policy-set", func(tx *state.Txn, r *PolicyRequest) (fsm.None, error) {
	p, old := &r.Policy, GetPolicy(tx, r.Policy.ID)
	keeping := settings.Reached(tx, fsm.FormatKeeping)
	switch {
	case !r.Admin && (p.AllProjects || (old != nil && old.AllProjects)):
		return fsm.None{}, structs.Errorf(structs.KindForbidden, "only an administrator may change a policy for all "+
			"projects")
	case r.Delete:
		deletePolicy(tx, p.ID)
		return fsm.None{}, nil
	case r.Run && old == nil:
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "the backup policy was deleted")
	case r.Run:
		asked := *old
		asked.AskedAt = p.AskedAt
		if keeping {
			asked.AskedIndex = tx.Index()
		}
		p = &asked
	case keeping && old != nil && old.AllProjects && !p.AllProjects:
		return fsm.None{}, structs.Errorf(structs.KindConflict, "the policy %s is for all projects, and this change "+
			"would end the backups of the cloud and of all other projects: give -all-projects, or first run "+
			"`kilonova backup policy delete %[1]s`", old.Name)
	case old != nil:
		p.CreatedAt = old.CreatedAt
		p.AskedAt, p.AskedIndex = old.AskedAt, old.AskedIndex
	case len(slices.Collect(PoliciesOf(tx, p.ProjectID))) >= MaxPolicies:
		return fsm.None{}, structs.Errorf(structs.KindQuota, "the project has %d backup policies, which is the limit",
			MaxPolicies)
	}
	policyTable.Put(tx, p)
	return fsm.None{}, nil
})

// deletePolicy also removes the policy's refusals, which no later run would replace.
func deletePolicy(tx *state.Txn, id string) {
	policyTable.Delete(tx, id)
	for _, b := range slices.Collect(WithStatus(tx, Failed)) {
		if b.Refused && b.PolicyID == id {
			remove(tx, b)
		}
	}
}

func init() {
	settings.OnFormat(fsm.FormatKeeping, markInherited)
	identities.OnProjectPurge(func(tx *state.Txn, id structs.ProjectID) {
		for _, p := range slices.Collect(PoliciesOf(tx, id)) {
			deletePolicy(tx, p.ID)
		}
	})
}
