package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "instance status", usage: "[options] ID|NAME", synopsis: "Show an instance", agent: true,
			output: true, min: 1, max: 1, run: runInstanceStatus,
			prose: "Shows an instance, its current operation, whether it comes back after the loss of its host, and " +
				"the result of its latest placement: how many hosts each filter rejected.",
		}
	})
}

// instanceStatus is an instance with its data from the Compute API and from the agent's own API.
type instanceStatus struct {
	instanceView
	OnPartition string                `json:"on_partition"`
	Restart     *api.Restart          `json:"restart,omitempty"`
	Operation   *api.Operation        `json:"operation"`
	Explanation *api.Explanation      `json:"explanation"`
	Hardware    *api.InstanceHardware `json:"hardware,omitempty"`
	Devices     map[string]string     `json:"device_properties,omitempty"`
	Job         string                `json:"job,omitempty"`
}

func runInstanceStatus(ctx context.Context, s *session, args []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	compute, err := connection.compute()
	if err != nil {
		return err
	}
	server, err := connection.instance(ctx, args[0])
	if err != nil {
		return err
	}
	native, err := connection.native.Instance(ctx, server.ID)
	if err != nil {
		return err
	}
	var restart *api.Restart
	if r, err := connection.native.InstanceRestart(ctx, server.ID); err == nil { // the server may be older, or busy
		restart = &r
	}
	status := instanceStatus{viewInstance(server), native.OnPartition, restart, native.Operation, native.Explanation,
		native.Hardware, native.DeviceProperties, native.Job}
	status.PowerReason, status.Region = native.PowerReason, connection.regionOf(compute, server.Links)
	status.HostDown = native.HostDown
	return s.print(status, func(w io.Writer) { status.write(w, connection.namesOfDisks(ctx, &status.instanceView)) })
}

// namesOfDisks returns the names of an instance's image and volumes by id, as far as they can be read.
func (c *connection) namesOfDisks(ctx context.Context, v *instanceView) map[string]string {
	var items []record
	for r, ids := range map[*resource][]string{imageResource: {v.ImageID}, volumeResource: v.VolumeIDs} {
		for _, id := range ids {
			if in, err := r.api(c); err == nil && id != "" {
				item, _ := r.get(ctx, in, id)
				items = append(items, item)
			}
		}
	}
	return namesByID(items)
}

// instanceNames returns a function that replaces the id of an instance by its name, if commands take
// that name for it.
func instanceNames(ctx context.Context, client *api.Client) func(id string) string {
	all, _ := client.Instances(ctx, api.InstanceFilter{}) // the ids remain after an error
	names, uses := map[string]string{}, map[string]int{}
	for _, i := range all {
		names[i.ID] = i.Name
		uses[i.Name]++
	}
	return func(id string) string { return pick(uses[names[id]] == 1, names[id], id) }
}

func (i *instanceStatus) write(w io.Writer, names map[string]string) {
	details(w, slices.Concat(i.details(names), [][2]string{{"Partition", i.OnPartition}},
		pick(i.Restart == nil, nil, [][2]string{{"Failover", restartText(cmp.Or(i.Restart, &api.Restart{}))}}),
		pick(i.Job == "", nil, [][2]string{{"Job", i.Job}}),
		pick(len(i.Devices) == 0, nil, [][2]string{{"Properties", cellText(i.Devices)}}),
		instanceHardwareLines(i.Hardware)))
	if o := i.Operation; o != nil {
		_, _ = fmt.Fprintf(w, "\nOperation %s: %s, %s, step %s, attempt %d\n", o.ID, o.Kind, o.Status, o.Step,
			o.Attempt)
	}
	if x := i.Explanation; x != nil {
		_, _ = fmt.Fprintf(w, "\nPlacement: %d hosts\n", x.Hosts)
		for _, r := range x.Refused {
			_, _ = fmt.Fprintf(w, "  %s rejected %d\n", r.Filter, r.Count)
		}
	}
}

// restartText says whether an instance comes back after the loss of its host.
func restartText(r *api.Restart) string {
	if !r.Restarts {
		return "no: " + r.Reason
	}
	return pick(r.NeedsOperator, "once an operator has fenced its host", "by itself") +
		pick(r.LosesDisks, ", with new local disks", "")
}
