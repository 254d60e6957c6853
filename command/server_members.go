package command

import (
	"context"
	"flag"
	"io"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupOperate, "server", "List, add and remove the cluster's agents",
		"Lists the agents in the gossip pool, adds others, and removes dead ones.")
	register(func() *definition {
		c := &serverMembers{}
		return &definition{
			name: "server members", usage: "[options]", synopsis: "List the agents of the cluster", agent: true,
			output:       true,
			duringOutage: true,
			prose: "Lists the agents in the gossip pool of a server, with their roles, states and RPC " +
				"addresses. For administrators.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&c.wan, "wan", false, "List the servers of all regions instead")
			},
			run: c.run,
		}
	})
}

type serverMembers struct{ wan bool }

func (c *serverMembers) run(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	members, err := pick(c.wan, client.RegionMembers, client.Members)(ctx)
	if err != nil {
		return err
	}
	leader, err := client.Leader(ctx)
	// Without a leader the list is most needed, so it is no error.
	if err != nil && !api.IsStatus(err, http.StatusServiceUnavailable) {
		return err
	}
	return s.print(members, func(w io.Writer) { table(w, memberRows(members, leader)) })
}

func memberRows(members []api.Member, leader api.Leader) [][]string {
	rows := [][]string{{"Name", "Address", "Role", "Status", "Leader", "Version", "Region", "Zone"}}
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b api.Member) int {
		return compareText(a.Name, b.Name)
	}) {
		leads := ""
		if leader.ID != "" && m.Tags["id"] == leader.ID {
			leads = "yes"
		}
		rows = append(rows, []string{m.Name, m.Addr, m.Role, m.Status, leads, m.Tags["version"], m.Tags["region"],
			m.Tags["zone"]})
	}
	return rows
}
