package command

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "port status", usage: "[options] ID|NAME", synopsis: "Show how a port is connected, or why not",
			agent: true, output: true, min: 1, max: 1, run: runPortStatus,
			prose: "Asks the host of a port how it has connected the port. If the port does not work, says why and " +
				"what to do. The beginning of the id is enough if it is unique. For administrators.",
		}
	})
}

func runPortStatus(ctx context.Context, s *session, args []string) error {
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	n, err := c.network()
	if err != nil {
		return err
	}
	found, err := n.findPort(ctx, args[0])
	if err != nil {
		return err
	}
	port, err := c.native.Port(ctx, found.ID)
	if err != nil {
		return err
	}
	return s.print(port, func(w io.Writer) { writePort(w, &port) })
}

func writePort(w io.Writer, p *api.Port) {
	details(w, [][2]string{{"ID", p.ID}, {"Name", p.Name}, {"Status", p.Status},
		{"Network", fmt.Sprintf("%s (%s), %s", p.Network, p.NetworkType, p.NetworkID)}, {"MAC", p.MAC},
		{"Addresses", joined(p.Addresses)}, {"Used by", p.DeviceOwner + " " + p.DeviceID}, {"Project", p.ProjectID}})
	if len(p.Bindings) > 0 {
		rows := [][]string{{"Host", "Connected", "Device", "Bridge", "MTU", "Note"}}
		for _, b := range p.Bindings {
			note := ""
			switch {
			case b.Simulated:
				note = "simulated: the fake driver connects ports to nothing"
			case !b.Active:
				note = "prepared for a migration, or left by one"
			}
			rows = append(rows, []string{b.Host, yesNo(b.Connected), b.Device, b.Bridge, number(b.MTU), note})
		}
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	} else if len(p.Problems) == 0 {
		_, _ = fmt.Fprintln(w, "\nEvery host of the network has this port.")
	}
	for _, problem := range p.Problems {
		_, _ = fmt.Fprintf(w, "\nProblem: %s\nWhat to do: %s", printable(problem.Problem),
			strings.TrimLeft(printableLines("  ", problem.Advice), " "))
	}
}
