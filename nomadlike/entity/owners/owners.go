// Package owners has the rules for the end of a project or user that span several domains.
package owners

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// projectID excludes the values that stand for all projects in shares, zones and quotas.
var projectID = lazyregexp.New(`^\w[\w.-]{0,254}$`)

// PurgeRequest removes the records of a project that need no work on a host: those of the hooks of package
// identities, and those that no other command removes. It is KindConflict for a project that is enabled or
// cannot be deleted. An unknown project is deleted, or is one of an external Keystone.
type PurgeRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
}

// Purge applies a PurgeRequest. A repetition removes what has become unused since.
var Purge = fsm.RegisterOnce(880, "project-purge", func(tx *state.Txn, r *PurgeRequest) (fsm.None, error) {
	if err := CheckPurge(tx, r.ProjectID); err != nil {
		return fsm.None{}, err
	}
	identities.ProjectPurged(tx, r.ProjectID)
	networks.PurgeProject(tx, r.ProjectID)
	ec2s.DropClientTokens(tx, r.ProjectID)
	for _, t := range slices.Collect(images.ImageTasks(tx)) {
		if t.ProjectID == r.ProjectID && t.Status.Ended() {
			images.DeleteImageTask(tx, t.ID)
		}
	}
	return fsm.None{}, nil
})

// CheckPurge returns the refusal of Purge, if any.
func CheckPurge(r state.Reader, id structs.ProjectID) error {
	if !projectID.MatchString(string(id)) {
		return structs.Errorf(structs.KindInvalid, "invalid project %.80q (want its id)", id)
	}
	p := identities.GetProject(r, id)
	switch {
	case p == nil:
		return nil
	case p.Enabled:
		return structs.Errorf(structs.KindConflict, "project %s is enabled (want it disabled or deleted)", p.Name)
	case p.Immutable == identities.Yes:
		return structs.Errorf(structs.KindConflict, "project %s is immutable (want that option cleared)", p.Name)
	}
	for child := range identities.ProjectsBelow(r, id) {
		return structs.Errorf(structs.KindConflict, "project %s is the parent of %s (want that deleted first)", p.Name,
			child.Name)
	}
	return nil
}

// A hook on the table also runs for the users of a deleted domain, and in the regions that copy a deletion.
func init() { state.AfterDelete("users", dropUser) }

// dropUser removes the key pairs and quotas of a deleted user. Instances and jobs have copies of their public keys.
func dropUser(tx *state.Txn, id []string) {
	if !settings.Reached(tx, fsm.FormatOwners) {
		return
	}
	user := structs.UserID(id[0])
	for _, k := range slices.Collect(instances.Keypairs(tx, user)) {
		instances.DeleteKeypair(tx, user, k.Name)
	}
	for _, q := range slices.Collect(state.From[instances.Quota](tx, "quotas", "")) {
		if q.UserID == user {
			instances.DeleteQuota(tx, q)
		}
	}
}
