package command

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		var confirmOff bool
		var reason string
		return &definition{
			name: "host fence", usage: "[options] ID|NAME", synopsis: "Power off a lost host, or state that it is off",
			agent: true, output: true, min: 1, max: 1,
			prose: "Cuts the power of a host that is down with its fence agent, and records who did it and when. " +
				"Its instances can then be evacuated, until the host registers again. It takes a whole id or " +
				"name. For administrators.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&confirmOff, "confirm-off", false, "Use no fence agent: you have made sure that the "+
					"host is off. If it is not, evacuated guests run twice")
				set.StringVar(&reason, "reason", "", "`TEXT` for the record")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				host, err := client.FenceHost(ctx, args[0], confirmOff, reason)
				if err != nil {
					return err
				}
				return s.print(host, func(w io.Writer) {
					details(w, [][2]string{{"Host", host.Name}, {"Fenced", fenceText(host.Fence)}})
				})
			},
		}
	})
}

func fenceText(f *api.Fence) string {
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%s by %s (%s)%s", moment(f.At.Time), pick(f.UserID == "", "the leader", "user "+f.UserID),
		f.Method, pick(f.Reason == "", "", ": "+f.Reason))
}
