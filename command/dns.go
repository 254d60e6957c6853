package command

import (
	"cmp"
	"context"
	"flag"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupUse, "dns", "Show published names, and manage their zones",
		"Shows the names of instances and floating IPs that are published in DNS, and manages their zones.")
	register(func() *definition {
		return &definition{
			name: "dns records", usage: "[options]", synopsis: "List names", agent: true, output: true,
			run: listDNSRecords,
			prose: "Lists the names of the project's ports and floating IPs, and why one is not published. " +
				"Administrators see those of all projects.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "dns zones", usage: "[options]", synopsis: "List zones", agent: true, output: true, run: listDNSZones,
			prose: "Lists the zones in which the project may publish names. Administrators see all zones.",
		}
	})
	register(func() *definition {
		c := &dnsSetZone{}
		return &definition{
			name: "dns set-zone", usage: "[options] DOMAIN_NAME", synopsis: "Create or replace a zone", agent: true,
			min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Creates a zone, or replaces its projects and name servers. The names of other projects in it are " +
				"withdrawn. For administrators.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "dns delete-zone", usage: "[options] DOMAIN_NAME", synopsis: "Delete a zone", agent: true,
			min: 1, max: 1, run: deleteDNSZone,
			prose: "Deletes a zone. Its names are withdrawn, unless a shorter zone admits them. For administrators.",
		}
	})
}

func listDNSRecords(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	records, err := client.DNSRecords(ctx)
	if err != nil {
		return err
	}
	return s.print(records, func(w io.Writer) {
		rows := [][]string{{"Name", "Addresses", "Project", "Status"}}
		for _, r := range records {
			rows = append(rows, []string{r.Name, strings.Join(r.Addresses, ", "), shortID(r.ProjectID),
				cmp.Or(r.Problem, "published")})
		}
		table(w, rows)
	})
}

func listDNSZones(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	zones, err := client.DNSZones(ctx)
	if err != nil {
		return err
	}
	return s.print(zones, func(w io.Writer) {
		rows := [][]string{{"Name", "Projects", "Name servers"}}
		for _, z := range zones {
			rows = append(rows, []string{z.Name, strings.Join(z.Projects, ", "), strings.Join(z.NameServers, ", ")})
		}
		table(w, rows)
	})
}

type dnsSetZone struct {
	projects, nameServers texts
	all                   bool
}

func (c *dnsSetZone) flags(set *flag.FlagSet) {
	set.Var(&c.projects, "allow", "`PROJECT` that may publish names, by name or id. May be given several times")
	set.BoolVar(&c.all, "allow-all", false, "Let every project publish names")
	set.Var(&c.nameServers, "name-server", "`NAME` of a server that answers for the zone, outside of it. May be given "+
		"several times")
}

func (c *dnsSetZone) run(ctx context.Context, s *session, args []string) error {
	if c.all == (len(c.projects) > 0) {
		return usagef("want either -allow or -allow-all")
	}
	z := api.DNSZone{Name: args[0], NameServers: c.nameServers}
	if c.all {
		z.Projects = []string{"*"}
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	for _, asked := range c.projects {
		id, err := connection.idOf(ctx, projectResource, asked)
		if err != nil {
			return err
		}
		z.Projects = append(z.Projects, id)
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if z, err = client.SetDNSZone(ctx, z); err == nil {
		s.notef("Set: zone %s", z.Name)
	}
	return err
}

func deleteDNSZone(ctx context.Context, s *session, args []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if err = client.DeleteDNSZone(ctx, args[0]); err == nil {
		s.notef("Deleted: zone %s", args[0])
	}
	return err
}
