package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "job logs", usage: "[options] JOB [SLOT]", synopsis: "Print the consoles of a job's guests",
			anyJob: true, agent: true, min: 1, max: 2, run: runJobLogs,
			prose: "Prints the console of one slot, or of all slots of a service or of the newest run. A slot in a " +
				"run " +
				"keeps the last 4 KiB when its guest has ended.",
		}
	})
}

func runJobLogs(ctx context.Context, s *session, args []string) error {
	client, err := s.jobClient(ctx, args[0])
	if err != nil {
		return err
	}
	slots := []api.Slot{{Name: args[len(args)-1]}}
	if len(args) == 1 {
		if slots, err = client.JobSlots(ctx, args[0]); err != nil || len(slots) == 0 {
			return err
		}
		newest := slots[len(slots)-1].Run
		slots = slices.DeleteFunc(slots, func(x api.Slot) bool { return x.Run != newest })
	}
	var failure error
	for _, x := range slots {
		l, err := client.JobLog(ctx, args[0], x.Name)
		if err != nil && (len(slots) == 1 || ctx.Err() != nil) {
			return err
		} else if err != nil {
			failure = exitError(ExitFailed)
			s.notef("%s: %s", x.Name, printable(friendly(err).Error()))
		}
		if len(slots) > 1 {
			l.Output = fmt.Sprintf("==> %s <==\n%s\n", x.Name, strings.TrimSuffix(l.Output, "\n"))
		}
		if _, err := io.WriteString(s.Out, l.Output); err != nil {
			return err
		}
	}
	return failure
}
