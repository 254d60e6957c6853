package identity

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ProjectManager is the check of the rules for changes of projects and their tags.
const ProjectManager = Admin + " or (role:manager and domain_id:%(target.project.domain_id)s and not " +
	"None:%(target.project.domain_id)s)"

// The rules for changes of projects.
var (
	RuleCreateProject = policy.DefineForTarget("identity:create_project", ProjectManager)
	RuleUpdateProject = policy.DefineForTarget("identity:update_project", ProjectManager)
	RuleDeleteProject = policy.DefineForTarget("identity:delete_project", ProjectManager)
)

// Node is a node of the project hierarchy: a project, or a domain. Keystone's API treats a domain
// as a project without a parent, too. Exactly one of the fields is set.
type Node struct {
	Project *identities.Project
	Domain  *identities.Domain
}

// Tags returns the tags of the project or domain.
func (n Node) Tags() []string {
	if n.Domain != nil {
		return n.Domain.Tags
	}
	return n.Project.Tags
}

func (n Node) immutable() bool {
	return n.Domain != nil && n.Domain.Immutable == identities.Yes ||
		n.Project != nil && n.Project.Immutable == identities.Yes
}

// FindProject returns a project, or a domain by its id, if a rule allows the caller to act on it.
// Callers whom the rule refuses cannot learn whether it exists.
func FindProject(st state.Reader, caller policy.Caller, rule *policy.Rule, id structs.ProjectID) (Node, error) {
	n, target := Node{Project: identities.GetProject(st, id)}, policy.Target{}
	if n.Project == nil {
		n.Domain = identities.GetDomain(st, structs.DomainID(id))
	}
	switch {
	case n.Project != nil:
		target = NewTarget("target.project.id", string(id), "target.project.domain_id", string(n.Project.DomainID))
	case n.Domain != nil:
		target = NewTarget("target.project.id", string(id), "target.project.domain_id", "")
	}
	if err := caller.Authorize(rule, target); err != nil {
		return n, err
	}
	if n.Project == nil && n.Domain == nil {
		return n, NotFound("project", id)
	}
	return n, nil
}

// NewProject has the values of a new project.
type NewProject struct {
	DomainID *structs.DomainID  // nil or "" selects the domain of the caller's token
	ParentID structs.ProjectID  // or the id of the domain, or ""
	IsDomain bool               // creates a domain instead, which has neither parent nor domain
	Apply    func(n Node) error // sets all other values
}

// CreateProject creates a project or, if values.IsDomain, a domain.
func (s *Service) CreateProject(ctx context.Context, caller policy.Caller, values NewProject) (Node, error) {
	target, domain := policy.Target{}, structs.DomainID("")
	if values.DomainID != nil {
		domain = *values.DomainID
		target = NewTarget("target.project.domain_id", string(domain))
	}
	if err := caller.Authorize(RuleCreateProject, target); err != nil {
		return Node{}, err
	}
	if values.IsDomain {
		if values.ParentID != "" || domain != "" {
			return Node{}, structs.Errorf(structs.KindInvalid, "only root projects are allowed to act as domains.")
		}
		d, err := s.createDomain(ctx, "", func(d *identities.Domain) error { return values.Apply(Node{Domain: d}) })
		return Node{Domain: d}, err
	}
	p := identities.Project{ID: structs.ProjectID(nomadlike.NewHexID()), DomainID: homeDomain(caller, domain),
		Enabled: true, ParentID: values.ParentID}
	if err := values.Apply(Node{Project: &p}); err != nil {
		return Node{}, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return Node{}, err
	}
	if d := structs.DomainID(p.ParentID); d != "" && identities.GetDomain(st, d) != nil {
		if d != p.DomainID {
			return Node{}, structs.Errorf(structs.KindInvalid, "Cannot create project, the parent (%s) is acting as a "+
				"domain, but this project's domain id (%s) does not match the parent's id.", d, p.DomainID)
		}
		p.ParentID = ""
	}
	created, err := identities.ProjectWrite.Propose(ctx, s.core, &identities.ProjectWriteRequest{
		Project: p, MaxDepth: s.MaxProjectDepth})
	var e *structs.Error
	if errors.As(err, &e) && e.Kind == structs.KindNotFound { // the request is wrong, not its URL
		err = structs.Errorf(structs.KindInvalid, "%s", e.Message)
	}
	return Node{Project: created}, err
}

// UpdateProject changes a project or, by its id, a domain. Disabling it invalidates its tokens.
func (s *Service) UpdateProject(ctx context.Context, caller policy.Caller, id structs.ProjectID,
	change Change[Node]) (Node, error) {
	return fsm.Retry(ctx, s.core, func(st state.Reader) (Node, error) {
		n, err := FindProject(st, caller, RuleUpdateProject, id)
		if err == nil {
			err = authorizeProjectChange(st, caller, id)
		}
		if err != nil {
			return n, err
		}
		return s.updateNode(ctx, n, change)
	})
}

func (s *Service) updateNode(ctx context.Context, old Node, change Change[Node]) (Node, error) {
	if old.Domain != nil {
		d, err := s.updateDomain(ctx, old.Domain, Change[*identities.Domain]{MakesMutable: change.MakesMutable,
			Apply: func(d *identities.Domain) error { return change.Apply(Node{Domain: d}) }})
		return Node{Domain: d}, err
	}
	if old.immutable() && !change.MakesMutable {
		return old, errImmutable("project", string(old.Project.ID))
	}
	p := *old.Project
	if err := change.Apply(Node{Project: &p}); err != nil {
		return old, err
	}
	if old.Project.Enabled && !p.Enabled {
		p.TokensFrom = s.Time()
	}
	changed, err := identities.ProjectWrite.Propose(ctx, s.core, &identities.ProjectWriteRequest{
		Project: p, Index: old.Project.ModifyIndex, MaxDepth: s.MaxProjectDepth})
	return Node{Project: changed}, err
}

// DeleteProject removes a project or, by its id, a domain.
func (s *Service) DeleteProject(ctx context.Context, caller policy.Caller, id structs.ProjectID) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	n, err := FindProject(st, caller, RuleDeleteProject, id)
	if err == nil {
		err = authorizeProjectChange(st, caller, id)
	}
	switch {
	case err != nil:
		return err
	case n.Domain != nil:
		return s.deleteDomain(ctx, n.Domain)
	case n.immutable():
		return errImmutableDelete("project", string(id))
	}
	_, err = identities.ProjectDelete.Propose(ctx, s.core, &identities.ProjectDeleteRequest{ID: id})
	return err
}

// UpdateTags replaces the tags of a project or domain by those that change returns, if a rule
// allows it. verb is what the caller does to the tags, for the error if the project is immutable.
func (s *Service) UpdateTags(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.ProjectID,
	verb string, change func(tags []string) ([]string, error)) error {
	_, err := fsm.Retry(ctx, s.core, func(st state.Reader) (Node, error) {
		n, err := FindProject(st, caller, rule, id)
		if err != nil {
			return n, err
		}
		if n.immutable() {
			return n, structs.Errorf(structs.KindForbidden, "Cannot %s project tags for %s, project is immutable. Set "+
				"\"immutable\" option to false before creating project tags.", verb, id)
		}
		return s.updateNode(ctx, n, Change[Node]{Apply: func(n Node) error { return n.setTags(change) }})
	})
	return err
}

func (n Node) setTags(change func([]string) ([]string, error)) error {
	tags, err := change(append([]string{}, n.Tags()...))
	if err != nil {
		return err
	}
	if n.Domain != nil {
		n.Domain.Tags = NormalizeTags(tags)
	} else {
		n.Project.Tags = NormalizeTags(tags)
	}
	return nil
}
