package command

import (
	"context"
	"flag"
	"net/url"
)

var serverGroupResource = newResource(resource{word: "server-group", noun: "server group",
	api: (*connection).computeAPI, path: "os-server-groups", one: "server_group", many: "server_groups",
	byName: unfiltered, allProjects: url.Values{"all_projects": {"true"}}})

type serverGroupView struct {
	ID        string         `json:"id" column:"ID"`
	Name      string         `json:"name" column:"Name"`
	Policy    string         `json:"policy" column:"Policy"`
	Rules     map[string]any `json:"rules"`
	Members   []string       `json:"members" column:"Members"`
	ProjectID string         `json:"project_id"`
}

func init() {
	r := serverGroupResource
	registerParent(groupUse, "server-group", "Keep instances together or apart",
		"Manages server groups, which keep their instances on one host or on different ones. "+
			"`kilonova instance run -server-group` adds an instance.")
	register(func() *definition { return listCommand[serverGroupView](r, "Lists the server groups of the project.") })
	register(func() *definition { return statusCommand[serverGroupView](r) })
	register(func() *definition { return deleteCommand(r, "Deletes server groups. Their instances stay.", nil) })
	register(func() *definition {
		var policy string
		var perHost int
		return createCommand[serverGroupView](r, definition{
			prose: "Creates a server group. A soft policy gives way if no host satisfies it.",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&policy, "policy", "anti-affinity", "`POLICY`: affinity, anti-affinity, "+
					"soft-affinity or soft-anti-affinity")
				set.IntVar(&perHost, "max-per-host", 0, "With anti-affinity: allow this `NUMBER` of instances on "+
					"a host")
			},
		}, func(context.Context, *request) (object, error) {
			fields := object{"policy": policy}
			if perHost != 0 {
				fields["rules"] = object{"max_server_per_host": perHost}
			}
			return fields, nil
		})
	})
}
