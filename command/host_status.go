package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func init() {
	registerParent(groupOperate, "host", "Show, drain, fence and remove compute hosts",
		"Shows the compute hosts of the cluster, takes them out of service, and fences and removes lost ones.")
	register(func() *definition {
		order := hostOrders["name"]
		return &definition{
			name: "host status", usage: "[options] [ID|NAME]", synopsis: "List compute hosts, or show one",
			agent: true, output: true, max: 1,
			prose: "Without an argument, lists the compute hosts with their states and their used and total " +
				"capacity. With a name, an id or the beginning of an id, shows the details of one host. For " +
				"administrators.",
			flags: func(set *flag.FlagSet) {
				set.Func("sort", "Sort the list by `KEY`: name, zone, status, instances, vcpus, memory or disk. The "+
					"fullest or unavailable hosts come first. Default: name", order.set)
			},
			run: func(ctx context.Context, s *session, args []string) error {
				return runHostStatus(ctx, s, args, order)
			},
		}
	})
}

func runHostStatus(ctx context.Context, s *session, args []string, order hostOrder) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	hosts, err := client.Hosts(ctx)
	if err != nil {
		return err
	}
	if len(args) == 0 {
		order.sort(hosts)
		return s.print(hosts, func(w io.Writer) {
			table(w, hostRows(hosts))
			printHostTotals(w, hosts)
		})
	}
	host, err := chooseHost(hosts, args[0])
	if err != nil {
		return err
	}
	return s.print(host, func(w io.Writer) {
		details(w, append(hostDetails(host), hostHardwareLines(host.Hardware)...))
		if len(host.FailedChecks) > 0 {
			_, _ = fmt.Fprintln(w, "\nFailed checks:")
			writeChecks(w, failedChecks(host))
		}
	})
}

// findHost is chooseHost among all hosts of the cluster.
func (c *connection) findHost(ctx context.Context, asked string) (*api.Host, error) {
	if asked == "" {
		return nil, usagef("empty id (want the id or name of a host)")
	}
	hosts, err := c.native.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	return chooseHost(hosts, asked)
}

// chooseHost returns the host with this name, id or unique beginning of an id.
func chooseHost(hosts []api.Host, asked string) (*api.Host, error) {
	var found []*api.Host
	for i := range hosts {
		h := &hosts[i]
		if h.ID == asked || h.Name == asked {
			return h, nil
		}
		if beginsWith(h.ID, asked) {
			found = append(found, h)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return nil, fmt.Errorf("no host with the id or name %q; `kilonova host status` lists them", asked)
	}
	return nil, fmt.Errorf("%d hosts have ids that begin with %q (want a longer part of the id)", len(found), asked)
}

func hostState(h *api.Host) string {
	state := h.Status
	if h.ForcedDown {
		state = "forced down"
	}
	if h.Disabled {
		state += ", disabled"
	}
	if a := h.Attestation; a != nil {
		state += ", " + pick(a.Verdict == "unknown", "not attested", a.Verdict)
	}
	if !h.DriverHealthy {
		state += ", driver unhealthy"
	}
	if slices.Contains(h.Traits, "COMPUTE_STATUS_DISABLED") {
		state += ", disabled by driver"
	}
	for _, c := range h.FailedChecks {
		if lost := ", takes no " + c.Blocks; c.Blocks != "" && !strings.Contains(state, lost) {
			state += lost
		}
	}
	return state
}

// attestationText returns the verdict with its age and reason.
func attestationText(a *api.Attestation) string {
	if a == nil {
		return ""
	}
	text := a.Verdict
	if !a.At.IsZero() {
		text += fmt.Sprintf(", checked %s ago", time.Since(a.At.Time).Round(time.Second))
	}
	return text + pick(a.Reason == "", "", ": "+a.Reason) + pick(a.Error == "", "", "; last attempt: "+a.Error)
}

func failedChecks(h *api.Host) (checks []driver.HostCheck) {
	for _, c := range h.FailedChecks {
		checks = append(checks, driver.HostCheck{Name: c.Name, Text: c.Text, Cure: c.Cure,
			Blocks: driver.Ability(c.Blocks)})
	}
	return checks
}

func hostRows(hosts []api.Host) [][]string {
	rows := [][]string{{"ID", "Name", "Zone", "Status", "Driver", "Instances", "VCPUs", "Memory MiB", "Disk GiB",
		"Lacks networks", "Failed checks"}}
	for i := range hosts {
		h := &hosts[i]
		var failed []string
		for _, c := range h.FailedChecks {
			failed = append(failed, c.Name)
		}
		rows = append(rows, []string{shortID(h.ID), h.Name, h.Zone, hostState(h), h.Driver, fmt.Sprint(h.Instances),
			used(h.Used.VCPUs, h.Capacity.VCPUs), used(h.Used.MemoryMiB, h.Capacity.MemoryMiB),
			used(h.Used.DiskGiB, h.Capacity.DiskGiB), joined(lacking(h, false)), joined(failed)})
	}
	return rows
}

func used(n, of int64) string { return fmt.Sprintf("%d/%d", n, of) }

// lacking returns the types of networks that a host cannot carry, with the reasons if asked for.
func lacking(h *api.Host, reasons bool) []string {
	if h.Network == nil {
		return []string{"all" + pick(reasons, ": the host has no network agent", "")}
	}
	var list []string
	for _, kind := range slices.Sorted(maps.Keys(h.Network.Missing)) {
		list = append(list, kind+pick(reasons, ": "+h.Network.Missing[kind], ""))
	}
	return list
}

func hostDetails(h *api.Host) [][2]string {
	amounts := func(r api.Resources) string {
		return fmt.Sprintf("%d VCPUs, %d MiB memory, %d GiB disk", r.VCPUs, r.MemoryMiB, r.DiskGiB)
	}
	network := api.HostNetwork{}
	if h.Network != nil {
		network = *h.Network
	}
	rows := [][2]string{
		{"ID", h.ID}, {"Name", h.Name}, {"Zone", h.Zone}, {"Status", hostState(h)}, {"Status reason", h.StatusReason},
		{"Status since", moment(h.StatusAt.Time)},
		{"Disabled reason", h.DisabledReason}, {"RPC address", h.Addr}, {"Agent version", h.AgentVersion},
		{"Lease epoch", fmt.Sprint(h.Epoch)}, {"Fences itself", pick(h.SelfFences, "yes", "no")},
		{"Fenced", fenceText(h.Fence)}, {"Attestation", attestationText(h.Attestation)},
		{"Takes instances", pick(h.Schedulable, "yes", "no: "+h.UnschedulableWhy)},
		{"Driver", h.Driver}, {"Driver health", h.DriverHealth}, {"Hypervisor", h.HypervisorType},
		{"CPU", strings.TrimSpace(h.CPU.Vendor + " " + h.CPU.Model)},
		{"Architectures", strings.Join(h.Architectures, ", ")},
		{"Total", amounts(h.Total)}, {"Reserved", amounts(h.Reserved)}, {"Capacity", amounts(h.Capacity)},
		{"Used", amounts(h.Used)},
		{"Tunnel address", network.TunnelAddress}, {"Physical networks", joined(network.PhysicalNetworks)},
		{"Lacks networks", strings.Join(lacking(h, true), "; ")},
		{"Instances", fmt.Sprint(h.Instances)}, {"Traits", strings.Join(h.Traits, " ")},
		{"Registered", moment(h.CreatedAt.Time)}, {"Updated", moment(h.UpdatedAt.Time)},
	}
	if project := h.Attributes[driver.AttributeReservedFor]; project != "" {
		rows = append(rows, [2]string{"Only for project", project},
			[2]string{"To free it", h.Attributes[driver.AttributeReservationCure]})
	}
	return rows
}
