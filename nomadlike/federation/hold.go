package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// namedProjects limits the names in the reason of a hold.
const namedProjects = 10

// checkHold returns an error, and stores a hold, if rows would take this region back without an operator's consent.
func (f *Federation) checkHold(ctx context.Context, l duty.Lead, st state.Reader, rows []state.Row) error {
	source := federationAfter(st, rows)
	lost := deletedBy(st, rows)
	if !regions.MustHold(st, source, len(lost) > 0) {
		return nil
	}
	old := cmp.Or(regions.GetHold(st), &regions.Hold{})
	hold := &regions.Hold{Meta: old.Meta, RestoreID: source.LastRestore(), Epoch: max(old.Epoch, source.Version.Epoch),
		Reason: holdReason(source, lost)}
	if !settings.Reached(st, fsm.FormatOwners) { // without a stored hold, a promotion would take these rows
		return fmt.Errorf("%s (want every server of this region upgraded, before a promotion)", hold.Reason)
	}
	refusal := fmt.Errorf("%s (want `kilonova region promote` or `kilonova region follow` in this region)", hold.Reason)
	if *hold == *old {
		return refusal
	}
	if _, err := regions.HoldPut.Propose(ctx, l, hold); err != nil {
		return errors.Join(refusal, err)
	}
	f.logger.Error("this region keeps its identities", "error", refusal)
	return refusal
}

// federationAfter returns the record of the federation that st has after rows.
func federationAfter(st state.Reader, rows []state.Row) *regions.Federation {
	after := regions.GetFederation(st)
	for _, row := range rows {
		if row.Table != "federation" {
			continue
		}
		_, _ = row.Rewritten(func(entity any) error { // changesOf has decoded it before
			after = entity.(*regions.Federation)
			return nil
		})
	}
	return after
}

func holdReason(source *regions.Federation, lost []*identities.Project) string {
	reason := fmt.Sprintf("the state of region %s went back", source.Version.Authority)
	var names []string
	for _, p := range lost {
		names = append(names, p.Name)
	}
	if names == nil {
		return reason
	}
	slices.Sort(names)
	if len(names) > namedProjects {
		names = append(names[:namedProjects], fmt.Sprintf("and %d more", len(names)-namedProjects))
	}
	return reason + ", and lacks the projects " + strings.Join(names, ", ")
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
	if _, err := f.Reach(ctx, f.source()); err != nil {
		return err
	}
	hold := *regions.GetHold(st)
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
