package command

import (
	"context"
	"flag"
	"io"
	"slices"
	"strings"
)

func init() {
	register(func() *definition {
		c := &monitor{}
		return &definition{
			group: groupOperate,
			name:  "monitor", usage: "[options]", synopsis: "Follow an agent's log", agent: true, flags: c.flags,
			run:          c.run,
			duringOutage: true,
			prose: "Prints the log of a server as it is written, at any level, whatever the log level of the " +
				"server is. An interrupt ends it. For administrators.",
		}
	})
}

type monitor struct{ level string }

func (c *monitor) flags(set *flag.FlagSet) {
	set.StringVar(&c.level, "log-level", "info", "Lowest `LEVEL` to print: trace, debug, info, warn or error")
}

var logLevels = []string{"trace", "debug", "info", "warn", "error"}

func (c *monitor) run(ctx context.Context, s *session, _ []string) error {
	if !slices.Contains(logLevels, c.level) {
		return usagef("invalid -log-level %q (want one of %s)", c.level, strings.Join(logLevels, ", "))
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	lines, err := client.Monitor(ctx, c.level)
	if err != nil {
		return err
	}
	defer func() { _ = lines.Close() }()
	_, err = io.Copy(s.Out, lines)
	if ctx.Err() != nil { // an interrupt is the usual end
		return nil
	}
	return err
}
