package command

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupOperate, "rebalance", "Even out the load of hosts",
		"Moves instances from the hosts that are much fuller than the others of their zone, and restores the "+
			"spreads of jobs. The block server.rebalance lets the leader do so regularly. For administrators.")
	registerRebalance("plan", "Show the moves of one cycle", (*api.Client).PlanRebalance,
		"Shows the moves that `kilonova rebalance run` would begin, with their reasons and the loads of their "+
			"hosts before and after. It changes nothing.")
	registerRebalance("run", "Run one cycle", (*api.Client).Rebalance,
		"Begins the moves of one cycle, in any mode and without waiting for `hold`. It does not wait for their "+
			"end, which `kilonova rebalance status` shows.")
	registerRebalance("status", "Show the last cycle", (*api.Client).RebalanceStatus,
		"Shows the zones as the last cycle found them, and how far its moves are.")
	registerRebalance("resume", "Continue after failed moves", (*api.Client).ResumeRebalance,
		"Lets the rebalancer work again in the zones that three failed moves in a row have stopped.")
}

// registerRebalance adds a command that prints the cycle which a call returns.
func registerRebalance(verb, synopsis string, call func(*api.Client, context.Context) (api.Rebalance, error),
	prose string) {
	register(func() *definition {
		return &definition{
			name: "rebalance " + verb, usage: "[options]", synopsis: synopsis, prose: prose, agent: true, output: true,
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				cycle, err := call(client, ctx)
				if err != nil {
					return err
				}
				s.notePartial(cycle.Partial, "moves may be missing")
				return s.print(cycle, func(w io.Writer) { printCycle(w, &cycle) })
			},
		}
	})
}

func printCycle(w io.Writer, c *api.Rebalance) {
	if c.At.IsZero() {
		_, _ = fmt.Fprintf(w, "Mode %s. No cycle has run.\n", c.Mode)
		return
	}
	_, _ = fmt.Fprintf(w, "Mode %s. Cycle of %s.\n\n", c.Mode, moment(c.At.Time))
	zones := [][]string{{"Zone", "Mean load", "Overloaded", "Note"}}
	for _, z := range c.Zones {
		var hosts []string
		for _, h := range z.Overloaded {
			hosts = append(hosts, fmt.Sprintf("%s %.0f%%%s", h.Host, h.Load,
				pick(h.Sheds, "", " for "+count(h.Cycles, "cycle"))))
		}
		zones = append(zones, []string{z.Name, fmt.Sprintf("%.0f%%", z.MeanLoad), joined(hosts),
			pick(z.Stopped, "stopped until `kilonova rebalance resume`: "+z.LastError, z.Rests)})
	}
	if table(w, zones); len(c.Moves) == 0 {
		_, _ = fmt.Fprintln(w, "\nNo moves.")
		return
	}
	change := func(l api.LoadChange) string { return fmt.Sprintf("%s %.0f%% => %.0f%%", l.Host, l.Before, l.After) }
	moves := [][]string{{"Instance", "Name", "From", "To", "Move", "GiB", "Status", "Reason"}}
	for _, m := range c.Moves {
		moves = append(moves, []string{shortID(m.InstanceID), m.Name, change(m.From), change(m.To),
			pick(m.Live, "live", "cold"), fmt.Sprint(m.CopyGiB), m.Status, cmp.Or(m.Error, m.Reason)})
	}
	_, _ = fmt.Fprintln(w)
	table(w, moves)
}
