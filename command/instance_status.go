package command

import (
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
			prose: "Shows an instance, its current operation, and the result of its latest placement: how many " +
				"hosts each filter rejected.",
		}
	})
}

// instanceStatus is an instance with its data from the Compute API and from the agent's own API.
type instanceStatus struct {
	instanceView
	OnPartition string                `json:"on_partition"`
	Operation   *api.Operation        `json:"operation"`
	Explanation *api.Explanation      `json:"explanation"`
	Hardware    *api.InstanceHardware `json:"hardware,omitempty"`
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
	server, err := findInstance(ctx, compute, args[0])
	if err != nil {
		return err
	}
	native, err := connection.native.Instance(ctx, server.ID)
	if err != nil {
		return err
	}
	status := instanceStatus{viewInstance(server), native.OnPartition, native.Operation, native.Explanation,
		native.Hardware}
	status.PowerReason = native.PowerReason
	return s.print(status, func(w io.Writer) { status.write(w) })
}

func (i *instanceStatus) write(w io.Writer) {
	details(w, slices.Concat(i.details(), [][2]string{{"Partition", i.OnPartition}},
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
