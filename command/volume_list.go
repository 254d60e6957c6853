package command

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupUse, "volume", "Manage volumes",
		"Manages volumes: disks that outlive instances. It also shows their health and the stores of hosts.")
	register(func() *definition {
		c := &volumeList{}
		return &definition{
			name: "volume list", usage: "[options]", synopsis: "List volumes with their health", agent: true,
			output: true, flags: c.flags, run: c.run,
			prose: "Lists the volumes of the project. `kilonova volume status -help` explains their health.",
		}
	})
}

type volumeList struct{ filter api.VolumeFilter }

func (c *volumeList) flags(set *flag.FlagSet) {
	set.BoolVar(&c.filter.AllProjects, "all-projects", false, "List volumes of all projects; for administrators")
	set.BoolVar(&c.filter.Degraded, "degraded", false, "List only volumes that are degraded, lost or in doubt")
}

func (c *volumeList) run(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.Volumes(ctx, c.filter)
	if err != nil {
		return err
	}
	rows := [][]string{{"ID", "Name", "Status", "Health", "GiB", "Type", "Attached to"}}
	name := instanceNames(ctx, client)
	for i := range all {
		v := &all[i]
		var instances []string
		for _, a := range v.Attachments {
			instances = append(instances, name(a.InstanceID))
		}
		rows = append(rows, []string{v.ID, v.Name, v.Status, v.Health, fmt.Sprint(v.SizeGiB), v.Type,
			joined(instances)})
	}
	return s.print(all, func(w io.Writer) { table(w, rows) })
}
