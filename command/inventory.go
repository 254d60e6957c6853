package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/inventory"
)

// namesShown limits the names in a line about a group of resources.
const namesShown = 5

// usesTimeout limits the wait of a deletion for the note about it.
const usesTimeout = 10 * time.Second

func init() {
	register(func() *definition {
		return resourcesCommand(projectResource, "Lists what a project has", (*api.Client).ProjectResources)
	})
	register(func() *definition {
		return resourcesCommand(userResource, "Lists a user's key pairs, jobs, instances, volumes and certificates",
			(*api.Client).UserResources)
	})
}

// resourcesCommand returns `WORD resources`.
func resourcesCommand(r *resource, lists string,
	ask func(*api.Client, context.Context, string, api.InventoryOptions) (api.Inventory, error)) *definition {
	d := definition{name: "resources", usage: "[options] ID|NAME", synopsis: "List what a " + r.noun + " owns",
		output: true, min: 1, max: 1,
		prose: lists + " in all regions, and what `kilonova " + r.word + " delete` would do to each kind; for " +
			"administrators. It also takes the id of a deleted " + r.noun + ". It exits with 1 if a region does not answer."}
	return r.command(d, func(ctx context.Context, q *request) error {
		q.deletedOwners = true
		return q.each(ctx, r, q.args, func(owner record) error {
			owned, err := ask(q.connection.native, ctx, owner.text("id"), api.InventoryOptions{})
			if err != nil {
				return err
			}
			rows := [][]string{{"Region", "Kind", "Count", "Fate", "Names"}}
			for _, g := range owned.Groups {
				rows = append(rows, []string{g.Region, g.Kind, fmt.Sprint(g.Count), g.Fate, namesIn(g)})
			}
			err = q.print(owned, func(w io.Writer) { table(w, rows) })
			q.noteGaps(owned)
			if err == nil && len(owned.Failures) > 0 {
				return exitError(ExitFailed)
			}
			return err
		})
	})
}

// noteDependents prints what uses an item that is about to be deleted. It prints nothing in a cloud that cannot tell.
func (q *request) noteDependents(ctx context.Context, r *resource, item record) {
	ctx, cancel := context.WithTimeout(ctx, usesTimeout)
	defer cancel()
	kind := strings.ReplaceAll(r.word, " ", "-")
	if slices.Contains(inventory.UsedKinds(), kind) {
		uses, _ := q.connection.native.Uses(ctx, kind, item.text(r.idKey))
		q.noteGroups("The "+r.label(item)+" is used by:", uses.Groups)
	}
}

// deleteUser deletes a user, and prints its resources if the cloud can tell.
func deleteUser(ctx context.Context, q *request, user record) error {
	listing, cancel := context.WithTimeout(ctx, usesTimeout)
	defer cancel()
	owned, _ := q.connection.native.UserResources(listing, user.text("id"), api.InventoryOptions{})
	err := userResource.remove(ctx, q.in, user)
	q.noteOwned("The "+userResource.label(user)+" has:", owned, err)
	q.noteGaps(owned)
	return err
}

// noteOwned prints the resources of a project or user, with their fates unless its deletion was refused.
func (q *request) noteOwned(heading string, owned api.Inventory, refusal error) {
	if refusal != nil {
		owned.Groups = withoutFates(owned.Groups)
	}
	q.noteGroups(heading, owned.Groups)
}

// noteGroups prints a line for each group below a heading, or nothing.
func (q *request) noteGroups(heading string, groups []api.ResourceGroup) {
	if len(groups) > 0 {
		q.notef("%s", heading)
	}
	for _, g := range groups {
		region := pick(q.hasRegions(), " in "+g.Region, "")
		fate := pick(g.Fate != "", " ("+g.Fate+")", "")
		q.notef("  %s", printable(g.Kind+region+fate+": "+namesIn(g)))
	}
}

// noteGaps prints what an inventory lacks.
func (q *request) noteGaps(owned api.Inventory) {
	for _, f := range owned.Failures {
		q.notef("Warning: region %s is left out: %s.", printable(f.Region), printable(f.Reason))
	}
	if len(owned.External) > 0 {
		q.notef("Resources in the external %s are left out.", printable(strings.Join(owned.External, " and ")))
	}
}

func namesIn(g api.ResourceGroup) string {
	var names []string
	for _, r := range g.Resources[:min(len(g.Resources), namesShown)] {
		names = append(names, cmp.Or(r.Name, r.ID))
	}
	if g.Count > len(names) {
		names = append(names, fmt.Sprintf("and %d more", g.Count-len(names)))
	}
	return strings.Join(names, ", ")
}
