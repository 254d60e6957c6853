package inventory

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/owners"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// roundTime is the time after which Purge begins no further deletion, so that its request does not time out.
const roundTime = 10 * time.Second

// purge is one call of Purge.
type purge struct {
	ctx     context.Context
	core    nomadlike.Core
	caller  policy.Caller
	project structs.ProjectID
	now     structs.Time
	rd      state.Reader // read again for each kind
}

// Purge removes as much as it can of a disabled or deleted project, and returns what is left. Hosts delete instances
// and volumes afterwards, so the caller repeats it until nothing is left. It stores no progress: any server can go on
// at any time. Locks and protections do not hold, but a resource that another project uses stays, with a reason.
func Purge(ctx context.Context, core nomadlike.Core, caller policy.Caller,
	project structs.ProjectID) ([]api.ResourceGroup, error) {
	p := &purge{ctx: ctx, core: core, caller: caller, project: project, now: structs.TimeOf(time.Now())}
	if err := p.read(); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.checkRouters(), p.checkNamed()); err != nil {
		return nil, err
	}
	// The jobs go first, or they would replace their instances.
	if err := propose(p, owners.Purge, &owners.PurgeRequest{ProjectID: project}); err != nil {
		return nil, err
	}
	reasons := map[key]string{}
	for _, k := range kinds {
		if err := p.read(); err != nil {
			return nil, err
		}
		p.removeAll(k, reasons)
	}
	if err := p.read(); err != nil {
		return nil, err
	}
	left := listProject(p.rd, project, reasons)
	if len(left) > 0 {
		return left, nil
	}
	return left, cmp.Or(p.quotas(), p.grants())
}

// read gets the newest state. It fails if the project was enabled again.
func (p *purge) read() (err error) {
	p.rd, err = p.core.Read(p.ctx)
	if err != nil {
		return err
	}
	return owners.CheckPurge(p.rd, p.project)
}

func (p *purge) late() bool { return time.Since(p.now.Time()) > roundTime }

// removeAll goes on after a failure, and adds it to reasons.
func (p *purge) removeAll(k kind, reasons map[key]string) {
	if k.remove == nil && usedBy[k.name] == nil {
		return
	}
	for entity := range k.owned(p.rd, p.project) {
		if p.late() {
			return
		}
		id := describe(entity).ID
		err := p.checkUnshared(k.name, id)
		if err == nil && k.remove != nil {
			err = k.remove(p, entity)
		}
		if err != nil {
			reasons[key{k.name, id}] = err.Error()
		}
	}
}

// checkRouters returns KindConflict if another project depends on a router, because owners.Purge deletes them all.
func (p *purge) checkRouters() error {
	for r := range networks.ProjectRouters(p.rd, p.project) {
		if err := p.checkUnshared("router", string(r.ID)); err != nil {
			return structs.Errorf(structs.KindConflict, "router %s: %w (want it disconnected or deleted first)",
				r.ID, err)
		}
	}
	return nil
}

// checkNamed returns KindConflict if a job of another project names a network or security group, because
// owners.Purge keeps only those with a port.
func (p *purge) checkNamed() error {
	for _, k := range kinds {
		if k.name != "network" && k.name != "security-group" {
			continue
		}
		for entity := range k.owned(p.rd, p.project) {
			id := describe(entity).ID
			for _, g := range p.foreignUses(k.name, id) {
				if g.Kind == "job-version" {
					return structs.Errorf(structs.KindConflict, "%s %s: %w (want that job purged, or the %[1]s "+
						"deleted first)", k.name, id, useError(g))
				}
			}
		}
	}
	return nil
}

// checkUnshared returns an error if another project uses a resource.
func (p *purge) checkUnshared(kind, id string) error {
	uses := p.foreignUses(kind, id)
	if len(uses) == 0 {
		return nil
	}
	return useError(uses[0])
}

func (p *purge) foreignUses(kind, id string) []api.ResourceGroup {
	if usedBy[kind] == nil {
		return nil
	}
	s := &search{list: newList(p.rd), except: p.project}
	usedBy[kind](s, id)
	return s.groups
}

func useError(g api.ResourceGroup) error {
	user := g.Resources[0]
	return fmt.Errorf("%s %s of project %s uses it", g.Kind, user.ID, user.ProjectID)
}

func propose[Req, Resp any](p *purge, c fsm.Command[Req, Resp], req *Req) error {
	_, err := c.Propose(p.ctx, p.core, req)
	return err
}
