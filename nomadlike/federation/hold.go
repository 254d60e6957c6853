package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// namedProjects limits the names in the reason of a hold.
const namedProjects = 10

// checkChange returns the rows that st must write for a change. It returns an error, and stores a hold, if
// they would take this region back without an operator's consent.
func (f *Federation) checkChange(ctx context.Context, p fsm.Proposer, st state.Reader,
	m *fromOriginal) ([]state.Row, error) {
	c := regions.Comparison{Own: regions.GetFederation(st)}
	c.Source = federationAfter(c.Own, m.Rows) // before changesOf fits it to this region's log format
	rows, err := changesOf(st, m.Rows, m.Buckets)
	if err != nil {
		return nil, err
	}
	harms := harmsOf(st, rows)
	c.Harms = len(harms) > 0
	c.Differs = slices.ContainsFunc(rows, func(row state.Row) bool {
		return row.Table != "federation" && row.Table != regions.Revocations
	})
	if regions.MustHold(st, c) {
		return nil, f.refuse(ctx, p, st, newHold(st, c, harms))
	}
	superseded := regions.Followed(st) == "" && c.Source.Version.Compare(c.Own.Version) > 0
	if superseded {
		// The comparison misses a project that is created meanwhile. A hold stops such changes before the next one.
		_, err := regions.HoldPut.Propose(ctx, p, newHold(st, c, nil))
		return nil, cmp.Or(err, errRestart)
	}
	return rows, nil
}

// checkHandOver is checkChange for the present tables of a server. The leader may not have seen them yet, or may be
// unable to store its hold.
func (f *Federation) checkHandOver(ctx context.Context, st state.Reader, server Server) error {
	s, err := f.pool.OpenStream(server.verified(ctx), server.addr, "Region.Identities")
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Send(&fromCopy{Sums: sumsOf(st)}); err != nil {
		return err
	}
	m, err := receiveChange(s)
	if err != nil {
		return err
	}
	_, err = f.checkChange(ctx, f.core, st, m)
	return err
}

func newHold(st state.Reader, c regions.Comparison, harms []string) *regions.Hold {
	old, source := cmp.Or(regions.GetHold(st), &regions.Hold{}), c.Source.Version
	event := fmt.Sprintf("the state of region %s went back", source.Authority)
	switch {
	case c.RemovedSource() != "":
		event = fmt.Sprintf("region %s was promoted after its removal", c.RemovedSource())
	case source.Authority != c.Own.Version.Authority:
		event = fmt.Sprintf("region %s was promoted", source.Authority)
	}
	return &regions.Hold{Meta: old.Meta, RestoreID: c.Source.LastRestore(), Epoch: max(old.Epoch, source.Epoch),
		Authority: source.Authority, Removed: old.Removed, RemovedSource: c.RemovedSource(),
		Reason: strings.Join(append([]string{event}, harms...), ", and ")}
}

// holdError returns the reason of a hold as KindConflict, with the ways to end it.
func holdError(hold *regions.Hold) error {
	ways := "`kilonova region promote` or `kilonova region follow` in this region"
	switch {
	case hold.Removed:
		ways = "`kilonova region promote` to make it independent, or `kilonova region join` with a new token"
	case hold.RemovedSource != "":
		ways = "a link to the authoritative region, or `kilonova region promote` if that is lost"
	}
	return structs.Errorf(structs.KindConflict, "%s (want %s)", hold.Reason, ways)
}

// refuse stores a hold, and returns its reason as KindConflict.
func (f *Federation) refuse(ctx context.Context, p fsm.Proposer, st state.Reader, hold *regions.Hold) error {
	refusal := holdError(hold)
	old := regions.GetHold(st)
	if old != nil && *hold == *old {
		return refusal
	}
	if _, err := regions.HoldPut.Propose(ctx, p, hold); err != nil {
		return errors.Join(refusal, err)
	}
	f.logger.Error("this region keeps its identities", "error", refusal)
	return refusal
}

// federationAfter returns the record of the federation in rows, or else before.
func federationAfter(before *regions.Federation, rows []state.Row) *regions.Federation {
	after := before
	for _, row := range rows {
		if row.Table != "federation" {
			continue
		}
		_, _ = row.Rewritten(func(entity any) error { // changesOf reports the error
			after = entity.(*regions.Federation)
			return nil
		})
	}
	return after
}

// harmsOf describes the projects of st that rows delete, and the removed regions that they bring back.
func harmsOf(st state.Reader, rows []state.Row) (harms []string) {
	var lost []string
	for _, p := range deletedBy(st, rows) {
		lost = append(lost, p.Name)
	}
	if len(lost) > 0 {
		harms = append(harms, "lacks the projects "+listProjects(lost))
	}
	for _, name := range regions.GetFederation(st).Removed {
		adds := func(row state.Row) bool { return row.Table == "federated_regions" && row.ID[0] == name }
		if slices.ContainsFunc(rows, adds) {
			harms = append(harms, "has the removed region "+name+" until `kilonova region remove` is repeated there")
		}
	}
	return harms
}

func listProjects(names []string) string {
	slices.Sort(names)
	if len(names) > namedProjects {
		names = append(names[:namedProjects], fmt.Sprintf("and %d more", len(names)-namedProjects))
	}
	return strings.Join(names, ", ")
}

// deletedBy returns the projects of st that rows delete.
func deletedBy(st state.Reader, rows []state.Row) (deleted []*identities.Project) {
	for _, row := range rows {
		if row.Table == "projects" && len(row.Value) == 0 {
			deleted = append(deleted, identities.GetProject(st, structs.ProjectID(row.ID[0])))
		}
	}
	return deleted
}

// Follow lets this region copy the identities of an authoritative region whose state went back, and waits for them.
// Without a hold it is KindConflict.
func (f *Federation) Follow(ctx context.Context) error {
	st, err := f.core.Read(ctx)
	if err != nil {
		return err
	}
	if regions.GetHold(st) == nil {
		return structs.Errorf(structs.KindConflict, "region %s is not held (want a region that `kilonova region list` "+
			"shows as held)", f.cfg.Region)
	}
	hold := *regions.GetHold(st)
	if hold.RemovedSource != "" {
		return holdError(&hold)
	}
	if _, err := f.Reach(ctx, f.source()); err != nil {
		if hold.Removed {
			return holdError(&hold)
		}
		return err
	}
	hold.Accepted = true
	if _, err := regions.HoldPut.Propose(ctx, f.core, &hold); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	_, err = await(ctx, f.core.Stale, func(st state.Reader) bool { return regions.GetHold(st) == nil })
	if err != nil {
		return structs.Errorf(structs.KindTimeout, "the identities have not arrived in region %s yet: the log of its "+
			"leader says why", f.cfg.Region)
	}
	return nil
}

// checkNotDeposed returns an error in a former authority that is held. Its tables still name itself, so a third
// region would take them for the original.
func (f *Federation) checkNotDeposed(st state.Reader) error {
	successor := regions.Followed(st)
	if successor != "" && regions.GetFederation(st).Version.Authority == f.cfg.Region {
		return structs.Errorf(structs.KindConflict, "region %s is held, because region %s was promoted", f.cfg.Region,
			successor)
	}
	return nil
}
