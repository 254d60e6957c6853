package command

import (
	"context"
	"time"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator accept-clock", usage: "[options]",
			synopsis: "Let deletions by time go on after a jump of the clock", agent: true,
			prose: "Declares that the servers' clock is right. After a jump of the clock or a long outage, the " +
				"servers delete nothing because of its age. This command ends that hold, and all that has " +
				"expired by the new time is deleted for good. So check the time in `kilonova status` first. " +
				"For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				clock, err := client.AcceptClock(ctx)
				if err != nil {
					return err
				}
				if clock.WasHeld {
					s.notef("Accepted: it is %s. Deletions by time go on.", clock.Time.Format(time.RFC3339))
				} else {
					s.notef("This server holds no deletions. Its clock shows %s.", clock.Time.Format(time.RFC3339))
				}
				return nil
			},
		}
	})
}
