package command

import (
	"context"
	"errors"
	"flag"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

func init() {
	register(func() *definition {
		c := &volumeAbandonMove{}
		return &definition{
			name: "volume abandon-move", usage: "[options] ID",
			synopsis: "Give up the move of a volume whose guest's host is lost",
			agent:    true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Ends the move of a volume in use to another store, keeps the old store, and sets the instance " +
				"to error. If the guest has already changed to the new store, its writes since then are lost for " +
				"good. A host that returns finishes the move without a loss. For administrators.",
		}
	})
}

type volumeAbandonMove struct{ yes bool }

func (c *volumeAbandonMove) flags(set *flag.FlagSet) {
	set.BoolVar(&c.yes, "yes", false, "Accept the loss of the writes that only the new store has")
}

func (c *volumeAbandonMove) run(ctx context.Context, s *session, args []string) error {
	id, err := uuids.Parse(args[0]) // the cluster has no names for the volumes of an external Cinder
	if err != nil {
		return usagef("invalid volume %q (want its whole id)", args[0])
	}
	if !c.yes {
		return errors.New("writes that only the new store has would be lost (want -yes to accept that)")
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if err := client.AbandonVolumeMove(ctx, id.String()); err != nil {
		return err
	}
	s.notef("Volume %s stays in its old store. Evacuate its instance, or reboot it hard.", id)
	return nil
}
