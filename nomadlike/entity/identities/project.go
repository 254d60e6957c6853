package identities

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Project owns instances, images and quotas. The projects of a domain form a tree.
type Project struct {
	structs.Meta
	ID          structs.ProjectID `codec:"id"`
	DomainID    structs.DomainID  `codec:"dom"`
	Name        string            `codec:"name"` // unique in its domain, ignoring case
	Description string            `codec:"desc"`
	Enabled     bool              `codec:"on"`
	ParentID    structs.ProjectID `codec:"parent,omitempty"` // "" for projects directly in the domain
	Tags        []string          `codec:"tags,omitempty"`   // sorted
	Immutable   Option            `codec:"immutable,omitempty"`
	// TokensFrom is the time when the project was last disabled. Older tokens are invalid.
	TokensFrom structs.Time `codec:"from,omitempty"`
	Extra      Extra        `codec:"extra,omitempty"`
}

// ProjectWriteRequest creates a project or replaces an existing one (see Index). It fails with
// KindConflict if the name is taken in the domain, with ErrChanged if Index is out of date, and
// with KindForbidden if the project would be enabled below a disabled one, or disabled above an
// enabled one.
type ProjectWriteRequest struct {
	Project  Project `codec:"p"`
	Index    uint64  `codec:"ix,omitempty"`  // ModifyIndex of the version to replace; 0 creates a new record
	MaxDepth int     `codec:"max,omitempty"` // maximum depth of the tree without the domain; 0 means no limit
}

// ProjectDeleteRequest removes a project with its grants, credentials, trusts and limits. Resources
// of other services, such as instances, remain. It fails with KindForbidden if there are projects
// below it.
type ProjectDeleteRequest struct {
	ID structs.ProjectID `codec:"id"`
}

var projectTable = state.NewTable("projects", func(v *Project) []string { return []string{string(v.ID)} },
	state.NewIndex("name", func(v *Project, keys *state.Keys) {
		keys.Add(string(v.DomainID), strings.ToLower(v.Name))
	}),
	state.NewIndex("parent", func(v *Project, keys *state.Keys) {
		if v.ParentID != "" {
			keys.Add(string(v.ParentID))
		}
	}))

// GetProject returns a project by id, or nil.
func GetProject(r state.Reader, id structs.ProjectID) *Project {
	return projectTable.Get(r, string(id))
}

// ProjectByName returns a project by name, ignoring case as Keystone does, or nil.
func ProjectByName(r state.Reader, d structs.DomainID, name string) *Project {
	return projectTable.First(r, "name", string(d), strings.ToLower(name))
}

// Projects iterates over all projects by id.
func Projects(r state.Reader) iter.Seq[*Project] { return projectTable.All(r) }

// ProjectsOfDomain iterates over a domain's projects by name.
func ProjectsOfDomain(r state.Reader, d structs.DomainID) iter.Seq[*Project] {
	return projectTable.Scan(r, "name", string(d))
}

// ProjectsBelow iterates over the projects right below another, by id.
func ProjectsBelow(r state.Reader, id structs.ProjectID) iter.Seq[*Project] {
	return projectTable.Scan(r, "parent", string(id))
}

// PutProject stores a project.
func PutProject(t *state.Txn, v *Project) { projectTable.Put(t, v) }

// DeleteProject removes a project and returns it, or nil.
func DeleteProject(t *state.Txn, id structs.ProjectID) *Project {
	return projectTable.Delete(t, string(id))
}

// ProjectWrite creates or updates a project. As in Keystone, a project cannot move to another
// domain or parent.
var ProjectWrite = fsm.RegisterOnce(66, "project-write", func(tx *state.Txn, r *ProjectWriteRequest) (*Project, error) {
	p := &r.Project
	old := GetProject(tx, p.ID)
	if err := checkVersion(old, r.Index); err != nil {
		return nil, err
	}
	if old == nil && GetDomain(tx, structs.DomainID(p.ID)) != nil {
		return nil, errDuplicate
	}
	if GetDomain(tx, p.DomainID) == nil {
		return nil, notFound("domain", p.DomainID)
	}
	if other := ProjectByName(tx, p.DomainID, p.Name); other != nil && other.ID != p.ID {
		return nil, structs.Errorf(structs.KindConflict,
			"Conflict occurred attempting to store project - it is not permitted to have two projects with either "+
				"the same name or same id in the same domain: name is %s, project id %s.", p.Name, p.ID)
	}
	var err error
	if old == nil {
		err = checkParent(tx, p, r.MaxDepth)
	} else {
		err = checkUpdate(tx, p, old)
	}
	if err != nil {
		return nil, err
	}
	PutProject(tx, p)
	return p, nil
})

// checkParent refuses a new project whose parent is missing, disabled or in another domain, or that
// would be deeper in the tree than depth. A depth of 0 means no limit.
func checkParent(tx *state.Txn, p *Project, depth int) error {
	level := 1
	for id := p.ParentID; id != ""; level++ {
		parent := GetProject(tx, id)
		if parent == nil {
			return notFound("project", id)
		}
		if parent.DomainID != p.DomainID {
			return structs.Errorf(structs.KindInvalid,
				"Cannot create project, since it specifies its domain_id %s, but specifies a parent in a different "+
					"domain (%s).", p.DomainID, parent.DomainID)
		}
		id = parent.ParentID
	}
	if id := disabledAbove(tx, p); id != "" {
		return structs.Errorf(structs.KindInvalid, "cannot create a project in a branch containing a disabled "+
			"project: %s", id)
	}
	if depth > 0 && level > depth {
		return structs.Errorf(structs.KindForbidden, "Max hierarchy depth reached for %s branch.", p.ParentID)
	}
	return nil
}

// checkUpdate refuses a change that moves a project, enables it below a disabled one, or disables
// it above an enabled one.
func checkUpdate(tx *state.Txn, p, old *Project) error {
	switch {
	case p.ParentID != old.ParentID || p.DomainID != old.DomainID:
		return structs.Errorf(structs.KindForbidden, "Update of `parent_id` is not allowed.")
	case p.Enabled && !old.Enabled && disabledAbove(tx, p) != "":
		return structs.Errorf(structs.KindForbidden, "Cannot enable project %s since it has disabled parents", p.ID)
	case !p.Enabled && old.Enabled && enabledBelow(tx, p.ID):
		return structs.Errorf(structs.KindForbidden, "Cannot disable project %s since its subtree contains enabled "+
			"projects.", p.ID)
	}
	return nil
}

// disabledAbove returns the id of the nearest disabled project above p, or of its domain if that is
// disabled. It returns "" if there is none.
func disabledAbove(tx *state.Txn, p *Project) string {
	for id := p.ParentID; id != ""; {
		parent := GetProject(tx, id)
		if parent == nil {
			break
		}
		if !parent.Enabled {
			return string(id)
		}
		id = parent.ParentID
	}
	if !GetDomain(tx, p.DomainID).Enabled {
		return string(p.DomainID)
	}
	return ""
}

// enabledBelow reports whether any project below id is enabled.
func enabledBelow(tx *state.Txn, id structs.ProjectID) bool {
	for p := range ProjectsBelow(tx, id) {
		if p.Enabled || enabledBelow(tx, p.ID) {
			return true
		}
	}
	return false
}

// projectHook is a function of another domain that removes records of a project.
type projectHook struct {
	remove    func(*state.Txn, structs.ProjectID)
	purgeOnly bool
}

var projectHooks []projectHook

// OnProjectDelete registers a function that runs in the commands that delete and purge a project. It must remove
// nothing that cannot be made again, and nothing that an instance uses. It is called while the program starts. The
// effect of f must depend on the state and the id alone.
func OnProjectDelete(f func(*state.Txn, structs.ProjectID)) {
	projectHooks = append(projectHooks, projectHook{remove: f})
}

// OnProjectPurge is OnProjectDelete for all other records. Before fsm.FormatKeeping, f also runs at a deletion.
func OnProjectPurge(f func(*state.Txn, structs.ProjectID)) {
	projectHooks = append(projectHooks, projectHook{remove: f, purgeOnly: true})
}

// ProjectDelete removes a project that has no projects below it.
var ProjectDelete = fsm.RegisterOnce(67, "project-delete",
	func(tx *state.Txn, r *ProjectDeleteRequest) (fsm.None, error) {
		if GetProject(tx, r.ID) == nil {
			return fsm.None{}, notFound("project", r.ID)
		}
		for range ProjectsBelow(tx, r.ID) {
			return fsm.None{}, structs.Errorf(structs.KindForbidden,
				"Cannot delete the project %s since it is not a leaf in the hierarchy. Use the cascade option if "+
					"you want to delete a whole subtree.", r.ID)
		}
		dropProject(tx, r.ID)
		return fsm.None{}, nil
	})

// dropProject removes a project and all identities that refer to it. Users with this default
// project have none afterwards.
func dropProject(tx *state.Txn, id structs.ProjectID) {
	for _, user := range slices.Collect(UsersOfDefaultProject(tx, id)) {
		u := *user
		u.DefaultProjectID = ""
		PutUser(tx, &u)
	}
	for _, g := range slices.Collect(GrantsOnProject(tx, id)) {
		DeleteGrant(tx, g)
	}
	for _, c := range slices.Collect(CredentialsOnProject(tx, id)) {
		DeleteCredential(tx, c.ID)
	}
	for _, c := range slices.Collect(ApplicationCredentialsOnProject(tx, id)) {
		DeleteApplicationCredential(tx, c.ID)
	}
	for _, t := range slices.Collect(TrustsOnProject(tx, id)) {
		dropTrust(tx, t.ID)
	}
	for _, l := range slices.Collect(LimitsOfProject(tx, id)) {
		DeleteLimit(tx, l.ID)
	}
	for _, f := range slices.Collect(EndpointFiltersOf(tx, id)) {
		DeleteEndpointFilter(tx, f)
	}
	DeleteProject(tx, id)
	ProjectDeleted(tx, id)
}

// ProjectDeleted runs the functions of OnProjectDelete.
func ProjectDeleted(tx *state.Txn, id structs.ProjectID) {
	for _, hook := range projectHooks {
		if !hook.purgeOnly || !settings.Reached(tx, fsm.FormatKeeping) {
			hook.remove(tx, id)
		}
	}
}

// ProjectPurged runs the functions of OnProjectDelete and OnProjectPurge.
func ProjectPurged(tx *state.Txn, id structs.ProjectID) {
	for _, hook := range projectHooks {
		hook.remove(tx, id)
	}
}
