package command

import (
	"context"
	"flag"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		c := &operationCancel{}
		return &definition{
			name: "operation cancel", usage: "[options] ID", synopsis: "Fail and undo a running operation",
			agent: true, output: true, min: 1, max: 1, run: c.run,
			prose: "Fails the present step of an operation without a retry, and waits until the operation is " +
				"undone. The instance ends as after any other failure: a cancelled build or delete leaves it " +
				"in ERROR, a cancelled migration on its old host. A cancelled delete does not bring the disks " +
				"back. The command refuses steps that cannot be interrupted safely. The beginning of the id is " +
				"enough if it is unique. For administrators.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&c.detach, "detach", false, "Do not wait until the operation is undone")
			},
		}
	})
}

type operationCancel struct{ detach bool }

func (c *operationCancel) run(ctx context.Context, s *session, args []string) error {
	if args[0] == "" {
		return usagef("empty id (want the id of an operation)")
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	connection.allProjects = true
	o, err := findOperation(ctx, connection.native, args[0])
	if err != nil {
		return err
	}
	if err := connection.native.CancelOperation(ctx, o.ID); err != nil {
		return err
	}
	err = connection.waitUntil(ctx, o.InstanceID, func() (done bool, err error) {
		*o, err = connection.native.Operation(ctx, o.ID)
		return c.detach || o.Final(), err
	})
	if err != nil {
		return err
	}
	return s.print(o, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s  %s: %s\n", o.ID, o.Kind, o.Status, o.Error) })
}
