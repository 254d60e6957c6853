package command

import (
	"context"
	"io"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "instance guest-agent", usage: "[options] INSTANCE", synopsis: "Show whether the guest agent answers",
			agent: true, output: true, min: 1, max: 1, run: showGuestAgent,
			prose: "Has the host ask the QEMU guest agent in an instance for its version, and waits 3 seconds for it.",
		}
	})
}

func showGuestAgent(ctx context.Context, s *session, args []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	id, err := connection.idOf(ctx, instanceResource, args[0])
	if err != nil {
		return err
	}
	v, err := connection.native.GuestAgent(ctx, id)
	if err != nil {
		return err
	}
	return s.print(v, func(w io.Writer) {
		table(w, [][]string{{"Answers", "Version"}, {pick(v.Answers, "yes", "no"), v.Version}})
	})
}
