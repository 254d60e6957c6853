package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// A purge gives up when nothing has gone for purgeStall while hosts are deleting, and else for purgeRefusal. It waits
// for backups as long as a server removes their data, which reports its own failure.
const (
	purgeStall   = 5 * time.Minute
	purgeRefusal = 5 * time.Second
)

type projectDeletion struct{ purge, keep, skipRegions, force bool }

func projectDelete() *definition {
	c := &projectDeletion{}
	return projectResource.command(definition{name: "delete", usage: "[options] ID|NAME...",
		synopsis: "Delete projects", min: 1, max: -1, flags: c.flags,
		prose: "Deletes projects in all regions, with their unused networks and security groups; for " +
			"administrators. All else stays until a purge, such as secrets, jobs, routers and floating IPs. It prints " +
			"what goes and what stays. It refuses if the project has instances, volumes or objects in any region, or " +
			"if a region does not answer. There is no confirmation.\n\n" +
			"With -purge it disables the project, deletes all its resources and data, and then the project. Repeat " +
			"the command after an interruption. It also takes the id of a project that is deleted already."}, c.run)
}

func (c *projectDeletion) flags(set *flag.FlagSet) {
	set.BoolVar(&c.purge, "purge", false, "Also delete its instances, volumes, backups, images, buckets and all else")
	set.BoolVar(&c.keep, "keep-resources", false, "Delete a project that has instances, volumes or objects. They "+
		"stay, and the instances keep running")
	set.BoolVar(&c.skipRegions, "skip-unreachable", false, "Go on without the regions that do not answer. They "+
		"delete the project when they return, and keep its instances and data")
	set.BoolVar(&c.force, "force", false, "The same as -keep-resources and -skip-unreachable")
}

func (c *projectDeletion) run(ctx context.Context, q *request) error {
	if c.purge && (c.keep || c.force) {
		return usagef("-purge conflicts with -keep-resources and -force, which keep the instances and data")
	}
	q.deletedOwners = c.purge
	return q.each(ctx, projectResource, q.args, func(project record) error {
		remove := pick(c.purge, c.purgeProject, c.deleteProject)
		err := remove(ctx, q, project)
		if err == nil {
			q.notef("Deleted: %s.", projectResource.label(project))
		}
		return err
	})
}

func (c *projectDeletion) deleteProject(ctx context.Context, q *request, project record) error {
	owned, err := q.connection.native.ProjectResources(ctx, project.text("id"), api.InventoryOptions{})
	// A cloud without this route is checked through the OpenStack APIs, which reach one region.
	unchecked := q.hasRegions() || api.IsStatus(err, http.StatusServiceUnavailable, http.StatusGatewayTimeout)
	if err != nil && unchecked && !c.force && !c.skipRegions {
		return fmt.Errorf("cannot ask the regions (-skip-unreachable checks only this one): %w", err)
	}
	if err := c.checkRegions(q, owned); err != nil {
		return err
	}
	var refusal error
	if !c.keep && !c.force {
		refusal = cmp.Or(q.checkEmpty(ctx, project.text("id")), checkNoData(owned))
	}
	if refusal == nil {
		refusal = projectResource.remove(ctx, q.in, project)
	}
	q.noteOwned("The project has:", owned, refusal)
	stays := func(g api.ResourceGroup) bool { return g.Fate == api.FateStays }
	if refusal == nil && slices.ContainsFunc(owned.Groups, stays) {
		q.notef("To delete what stays, run `kilonova project delete -purge %s`.", printable(project.text("id")))
	}
	return refusal
}

func checkNoData(owned api.Inventory) error {
	for _, g := range owned.Groups {
		if isOneOf(g.Kind, "instance|volume|object") {
			return fmt.Errorf("the project has %ss in region %s (want to delete them first, -purge, -keep-resources "+
				"or -force)", g.Kind, g.Region)
		}
	}
	return nil
}

func (c *projectDeletion) checkRegions(q *request, owned api.Inventory) error {
	if len(owned.Failures) > 0 && !c.force && !c.skipRegions {
		return fmt.Errorf("cannot check region %s: %s (want to try again, or -skip-unreachable)",
			owned.Failures[0].Region, owned.Failures[0].Reason)
	}
	q.noteGaps(owned)
	return nil
}

// purgeProject deletes the project itself last, so that its name still works after an interruption.
func (c *projectDeletion) purgeProject(ctx context.Context, q *request, project record) error {
	id := project.text("id")
	if id == q.in.project {
		return errors.New("you are logged in to this project (want a login to another one)")
	}
	owned, err := q.connection.native.ProjectResources(ctx, id, api.InventoryOptions{})
	if err != nil {
		return err
	}
	if err := c.checkRegions(q, owned); err != nil {
		return err
	}
	if err := q.checkNoHold(ctx); err != nil {
		return err
	}
	exists := project.text("name") != ""
	if exists {
		_, err := projectResource.send(ctx, q.in, http.MethodPatch, projectResource.at(id), object{"enabled": false})
		if err != nil {
			return err
		}
	}
	q.noteGroups("Purging:", withoutFates(owned.Groups))
	if err := q.purge(ctx, id, owned.Failures); err != nil || !exists {
		return err
	}
	return projectResource.remove(ctx, q.in, project)
}

// checkNoHold refuses a purge that a held region would not follow, and whose project its promotion would enable.
func (q *request) checkNoHold(ctx context.Context) error {
	if !q.hasRegions() {
		return nil
	}
	all, err := q.connection.native.Regions(ctx)
	for _, r := range all {
		if r.Held {
			return fmt.Errorf("region %s is held (want `kilonova region promote` or `follow` there first)", r.Name)
		}
	}
	return err
}

// purge repeats the request until nothing is left outside the skipped regions.
func (q *request) purge(ctx context.Context, project string, skipped []api.RegionFailure) error {
	progress := startProgress(q.Err, q.Terminal)
	defer progress.Stop()
	before, changed := -1, time.Now()
	backoff := wait.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for {
		left, err := q.connection.native.PurgeProject(ctx, project, api.InventoryOptions{})
		if err != nil {
			return err
		}
		left.Failures = slices.DeleteFunc(left.Failures, func(f api.RegionFailure) bool {
			return slices.ContainsFunc(skipped, func(s api.RegionFailure) bool { return s.Region == f.Region })
		})
		count := len(left.Failures)
		for _, g := range left.Groups {
			count += g.Count
		}
		if count == 0 {
			return nil
		}
		if count != before {
			before, changed = count, time.Now()
		}
		patience := pick(slices.ContainsFunc(left.Groups, awaitsHost), purgeStall, purgeRefusal)
		if time.Since(changed) > patience && !slices.ContainsFunc(left.Groups, awaitsPrune) {
			return fmt.Errorf("the purge cannot remove these (want their causes fixed, and the same command again):\n%s",
				indent(strings.Join(obstacles(left), "\n")))
		}
		progress.Say("purging: %d left", count)
		if !backoff.Sleep(ctx) {
			progress.Note("The purge has stopped. The same command continues it.")
			return ctx.Err()
		}
	}
}

func awaitsHost(g api.ResourceGroup) bool {
	return isOneOf(g.Kind, "instance|orphan|volume|volume-snapshot|volume-group|volume-group-snapshot") &&
		slices.ContainsFunc(g.Resources, func(r api.Resource) bool { return r.Reason == "" })
}

// awaitsPrune reports whether backups are being deleted, and none of them has failed to.
func awaitsPrune(g api.ResourceGroup) bool {
	return g.Kind == "backup" && !slices.ContainsFunc(g.Resources, func(r api.Resource) bool { return r.Reason != "" })
}

func obstacles(left api.Inventory) (lines []string) {
	for _, f := range left.Failures {
		lines = append(lines, printable("region "+f.Region+": "+f.Reason))
	}
	for _, g := range left.Groups {
		for _, r := range g.Resources {
			waiting := pick(g.Kind == "backup", "its data is being removed", "it is in use")
			reason := cmp.Or(r.Reason, pick(awaitsHost(g), "its host has not deleted it yet", waiting))
			lines = append(lines, printable(fmt.Sprintf("%s %s in %s: %s", g.Kind, r.ID, g.Region, reason)))
		}
	}
	return lines
}

func withoutFates(groups []api.ResourceGroup) []api.ResourceGroup {
	groups = slices.Clone(groups)
	for i := range groups {
		groups[i].Fate = ""
	}
	return groups
}

// checkEmpty returns an error that names the instances and volumes of a project, if it has any. It asks
// the OpenStack APIs, for clouds that have no inventory and for an external Cinder.
func (c *connection) checkEmpty(ctx context.Context, project string) error {
	var left []string
	for _, r := range []*resource{instanceResource, volumeResource} {
		in, err := r.api(c)
		if errors.As(err, new(*gophercloud.ErrEndpointNotFound)) {
			continue
		}
		var items []record
		if err == nil {
			items, err = r.list(ctx, in, url.Values{"all_tenants": {"true"}, "project_id": {project}}, false)
		}
		if err != nil {
			return fmt.Errorf("cannot check the project for %ss (-force skips the check): %w", r.noun, err)
		}
		const shown = 10
		for _, item := range items[:min(len(items), shown)] {
			left = append(left, r.label(item))
		}
		if len(items) > shown {
			left = append(left, fmt.Sprintf("and %d more", len(items)-shown))
		}
	}
	if len(left) == 0 {
		return nil
	}
	return fmt.Errorf("the project has instances or volumes (want to delete them first, -purge, "+
		"-keep-resources or -force):\n%s", indent(strings.Join(left, "\n")))
}
