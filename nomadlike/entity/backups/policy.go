package backups

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxPolicies limits the policies of a project.
const MaxPolicies = 20

// Policy says when instances are backed up, and which of those backups stay.
type Policy struct {
	structs.Meta
	// ID derives from project and name, so a policy that is set again after its loss has its old backups.
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	Name      string            `codec:"n"`
	UserID    structs.UserID    `codec:"u"` // who has set it last
	Cron      string            `codec:"cron"`
	TimeZone  string            `codec:"tz"`
	Keep      Keep              `codec:"k"`
	Target    string            `codec:"t"`
	// Tag selects instances; "" selects all.
	Tag string `codec:"tag,omitempty"`
	// AllProjects also selects the cloud itself, and the volumes that no guest uses.
	AllProjects bool         `codec:"all,omitempty"`
	CreatedAt   structs.Time `codec:"created"`
	// AskedAt is when a user has last asked for a run outside of the schedule.
	AskedAt structs.Time `codec:"ask,omitempty"`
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
	// Run changes only AskedAt of the policy with the id.
	Run bool `codec:"run,omitempty"`
	// Admin allows a change of a policy for all projects.
	Admin bool `codec:"adm,omitempty"`
}

// PolicySet applies a PolicyRequest. Too many policies are KindQuota.
var PolicySet = fsm.RegisterOnce(987, "backup-policy-set", func(tx *state.Txn, r *PolicyRequest) (fsm.None, error) {
	p, old := &r.Policy, GetPolicy(tx, r.Policy.ID)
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
		p = &asked
	case old != nil:
		p.CreatedAt, p.AskedAt = old.CreatedAt, old.AskedAt
	case len(slices.Collect(PoliciesOf(tx, p.ProjectID))) >= MaxPolicies:
		return fsm.None{}, structs.Errorf(structs.KindQuota, "the project has %d backup policies, which is the limit",
			MaxPolicies)
	}
	policyTable.Put(tx, p)
	return fsm.None{}, nil
}).Since(fsm.FormatOwners)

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
	identities.OnProjectDelete(func(tx *state.Txn, id structs.ProjectID) {
		for _, p := range slices.Collect(PoliciesOf(tx, id)) {
			deletePolicy(tx, p.ID)
		}
	})
}
