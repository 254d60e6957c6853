package command

import (
	"context"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "host enable", usage: "[options] ID|NAME", synopsis: "Place new instances on a host again",
			agent: true, min: 1, max: 1,
			prose: "Lets the scheduler use a disabled or drained host again. A running drain ends after its " +
				"present moves. Instances do not move back. For administrators.",
			run: func(ctx context.Context, s *session, args []string) error {
				h, err := s.openHost(ctx, args[0])
				if err != nil {
					return err
				}
				return h.setStatus(ctx, "enabled", "")
			},
		}
	})
}
