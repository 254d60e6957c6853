package command

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"maps"
	"net/http"
	"net/url"
)

var roleResource = newResource(resource{word: "role", noun: "role", api: (*connection).identityAPI, path: "roles",
	one: "role", many: "roles", anyCase: true})

type roleView struct {
	ID          string `json:"id" column:"ID"`
	Name        string `json:"name" column:"Name"`
	Description string `json:"description" column:"Description"`
}

func init() {
	registerParent(groupOperate, "role", "Give users roles in projects",
		"Manages roles and who has them; for administrators. A reader can look, and a member can also change what "+
			"the project has. The role admin on any project makes an administrator of the whole cloud.")
	register(func() *definition { return listCommand[roleView](roleResource, "Lists the roles that users can get.") })
	register(func() *definition {
		return deleteCommand(roleResource, "Deletes roles, and takes them from all users.", nil)
	})
	register(func() *definition {
		var description string
		return createCommand[roleView](roleResource, definition{
			prose: "Creates a role. It allows only what a policy file gives it.",
			flags: func(set *flag.FlagSet) { descriptionFlag(set, &description) },
		}, func(context.Context, *request) (object, error) { return object{"description": description}, nil })
	})
	register(func() *definition { return roleChange("grant", "Give users a role in a project", http.MethodPut) })
	register(func() *definition { return roleChange("revoke", "Take a role from users", http.MethodDelete) })
	register(roleGrants)
}

func roleChange(verb, synopsis, method string) *definition {
	var project string
	var reach roleReach
	return roleResource.command(definition{name: verb, usage: "-project=PROJECT [options] ROLE USER...", min: 2,
		max:      -1,
		synopsis: synopsis, required: []string{"project"},
		prose: pick(verb == "grant", "Gives users", "Takes from users") + " a role in a project. The roles admin " +
			"and service count in the whole cloud, whatever the project.\n\n" +
			"    kilonova role " + verb + " -project shop member alice bob",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&project, "project", "", "Name or id of the `PROJECT`; required")
			if verb == "grant" {
				reach.register(set)
			}
		},
	}, func(ctx context.Context, q *request) error {
		in, err1 := projectResource.find(ctx, q.in, project)
		role, err2 := roleResource.find(ctx, q.in, q.args[0])
		if err := cmp.Or(err1, err2); err != nil {
			return err
		}
		if verb == "grant" {
			if err := reach.check(ctx, q, role, in); err != nil {
				return err
			}
		}
		return q.each(ctx, userResource, q.args[1:], func(user record) error {
			path := projectResource.at(in.text("id"), userResource.at(user.text("id")),
				roleResource.at(role.text("id")))
			err := q.in.call(ctx, method, path, nil, nil)
			if err == nil {
				q.notef("%s: role %s of %s in %s.", pick(verb == "grant", "Granted", "Revoked"),
					printable(role.text("name")), printable(user.text("name")), printable(in.text("name")))
			}
			return err
		})
	})
}

// reference is another item in a view. Tables show its name.
type reference struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

func (r reference) String() string { return cmp.Or(r.Name, r.ID) }

type grantView struct {
	Role    reference       `json:"role" column:"Role"`
	User    reference       `json:"user" column:"User"`
	Group   reference       `json:"group" column:"Group"`
	Project reference       `json:"project" column:"Project"`
	Domain  reference       `json:"domain" column:"Domain"`
	System  map[string]bool `json:"system" column:"System"`
}

func roleGrants() *definition {
	var project, user string
	return roleResource.command(definition{name: "grants", synopsis: "List who has which role", output: true,
		prose: "Lists the roles that users and groups were given, and where.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&project, "project", "", "List only roles in this `PROJECT`")
			set.StringVar(&user, "user", "", "List only roles of this `USER`")
		},
	}, func(ctx context.Context, q *request) error {
		projectID, err1 := q.idOf(ctx, projectResource, project)
		userID, err2 := q.idOf(ctx, userResource, user)
		if err := cmp.Or(err1, err2); err != nil {
			return err
		}
		query := url.Values{"include_names": {"true"}, "scope.project.id": {projectID}, "user.id": {userID}}
		maps.DeleteFunc(query, func(_ string, values []string) bool { return values[0] == "" })
		grants := resource{noun: "grant", path: "role_assignments", many: "role_assignments"}
		items, err := grants.list(ctx, q.in, query, true)
		for _, item := range items {
			err = cmp.Or(err, json.Unmarshal(item["scope"], &item)) // adds project, domain or system
		}
		if err != nil {
			return err
		}
		return printList[grantView](q.session, items)
	})
}
