package command

import (
	"context"
	"flag"
	"net/http"
	"strings"
)

var (
	projectResource = newResource(resource{word: "project", noun: "project", api: (*connection).identityAPI,
		path: "projects", one: "project", many: "projects", ownPath: "auth/projects", anyCase: true})
	domainResource = newResource(resource{word: "domain", noun: "domain", api: (*connection).identityAPI,
		path: "domains", one: "domain", many: "domains", ownPath: "auth/domains", anyCase: true})
)

type projectView struct {
	ID          string `json:"id" column:"ID"`
	Name        string `json:"name" column:"Name"`
	DomainID    string `json:"domain_id" column:"Domain"`
	Enabled     bool   `json:"enabled" column:"Enabled"`
	Description string `json:"description" column:"Description"`
	ParentID    string `json:"parent_id"`
}

type domainView struct {
	ID          string `json:"id" column:"ID"`
	Name        string `json:"name" column:"Name"`
	Enabled     bool   `json:"enabled" column:"Enabled"`
	Description string `json:"description" column:"Description"`
}

func init() {
	registerParent(groupOperate, "project", "Manage projects",
		"Manages projects, which own instances, volumes and networks, and have quotas.")
	registerParent(groupOperate, "domain", "List domains", "Lists domains: the namespaces of projects and users.")
	register(func() *definition {
		return listCommand[domainView](domainResource, "Lists all domains, or those in which the user has a role.")
	})
	register(func() *definition {
		return listCommand[projectView](projectResource,
			"Lists all projects for an administrator, and for other users those in which they have a role.")
	})
	register(func() *definition { return statusCommand[projectView](projectResource) })
	register(projectDelete)
	register(func() *definition {
		var domain, description string
		return createCommand[projectView](projectResource, definition{
			prose: "Creates a project; for administrators. `kilonova role grant` lets users in.",
			flags: func(set *flag.FlagSet) { domainFlag(set, &domain); descriptionFlag(set, &description) },
		}, func(ctx context.Context, q *request) (object, error) {
			id, err := q.idOf(ctx, domainResource, domain)
			return object{"domain_id": id, "description": description}, err
		})
	})
	register(func() *definition { return enableCommand(projectResource, true) })
	register(func() *definition { return enableCommand(projectResource, false) })
}

func domainFlag(set *flag.FlagSet, value *string) {
	set.StringVar(value, "domain", "", "Name or id of the `DOMAIN`. Default: the default domain")
}

// enableCommand returns `WORD enable` or `WORD disable` for a resource of the Identity API.
func enableCommand(r *resource, enabled bool) *definition {
	verb := pick(enabled, "Enable", "Disable")
	return r.command(definition{name: strings.ToLower(verb), usage: "[options] ID|NAME...", min: 1, max: -1,
		synopsis: verb + " " + r.noun + "s",
		prose:    verb + "s " + r.noun + "s; for administrators. A disabled " + r.noun + " cannot be used to log in.",
	}, func(ctx context.Context, q *request) error {
		return q.each(ctx, r, q.args, func(item record) error {
			_, err := r.send(ctx, q.in, http.MethodPatch, r.at(item.text("id")), object{"enabled": enabled})
			if err == nil {
				q.notef("%sd: %s.", verb, r.label(item))
			}
			return err
		})
	})
}
