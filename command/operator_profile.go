package command

import (
	"context"
	"flag"
	"fmt"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

func init() {
	register(func() *definition {
		var host string
		var seconds int
		var flags *flag.FlagSet
		return &definition{
			name: "operator profile", usage: "[options] cpu|heap|goroutine|stacks [FILE]",
			synopsis: "Save a profile of a server or a client", agent: true, duringOutage: true, min: 1, max: 2,
			prose: "Saves a profile for `go tool pprof`, by default in a file such as cpu.pprof. The profile stacks " +
				"is text, and is printed if there is no FILE. Profiles have the names of functions and no data. " +
				"For administrators.",
			flags: func(set *flag.FlagSet) {
				flags = set
				set.StringVar(&host, "host", "", "Id or name of the `HOST` whose client is profiled. Default: the "+
					"server that answers")
				set.IntVar(&seconds, "seconds", 10, "Length of the profile cpu, from 1 to 999 `SECONDS`")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				if seconds < 1 || seconds > 999 {
					return usagef("invalid -seconds %d (want 1 to 999)", seconds)
				}
				if flagGiven(flags, "seconds") && args[0] != "cpu" {
					return usagef("-seconds is only for the profile cpu")
				}
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				data, err := client.Profile(ctx, host, args[0], seconds)
				if err != nil {
					return err
				}
				path := args[0] + ".pprof"
				if len(args) > 1 {
					path = args[1]
				} else if args[0] == "stacks" {
					_, err = s.Out.Write(data)
					return err
				}
				if err := pick(args[0] == "stacks", stacksFile, profileFile).checkReplace(path); err != nil {
					return err
				}
				if err := secretfile.Write(path, data); err != nil {
					return err
				}
				_, err = fmt.Fprintln(s.Out, path)
				return err
			},
		}
	})
}
