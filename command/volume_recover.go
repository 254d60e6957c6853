package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &volumeRecover{}
		return &definition{
			name: "volume recover", usage: "-host HOST [options] ID|NAME",
			synopsis: "Choose the copy that has the data of a lost volume",
			agent:    true, output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Makes a volume that is lost or in doubt usable again with the copy on one host. All other " +
				"copies are overwritten with it, so writes that only they have are lost for good. Without -yes " +
				"the command only says what would be lost. For administrators.",
		}
	})
}

type volumeRecover struct {
	host string
	yes  bool
}

func (c *volumeRecover) flags(set *flag.FlagSet) {
	set.StringVar(&c.host, "host", "", "`HOST` whose copy is kept, by name or id")
	set.BoolVar(&c.yes, "yes", false, "Accept the loss of the writes that this copy lacks")
}

func (c *volumeRecover) run(ctx context.Context, s *session, args []string) error {
	if c.host == "" {
		return usagef("missing -host; `kilonova volume status` lists the hosts of the copies")
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	v, err := findVolume(ctx, client, args[0])
	if err != nil {
		return err
	}
	if v.Layout == nil {
		return errors.New("only administrators can recover a volume")
	}
	if v.Health != "lost" && v.Health != "in doubt" {
		return fmt.Errorf("nothing to recover: the volume is %s (want lost or in doubt)", v.Health)
	}
	i := slices.IndexFunc(v.Layout.Copies, func(o api.VolumeCopy) bool {
		return o.Host == c.host || o.HostID == c.host
	})
	kept := api.VolumeCopy{Host: c.host, HostID: c.host} // after a restore, the state may not know the copy
	if i >= 0 {
		kept = v.Layout.Copies[i]
	} else if v.Health != "in doubt" {
		return fmt.Errorf("host %q has no copy of the volume; `kilonova volume status %s` lists them", c.host, v.ID)
	}
	s.notef("Health of the volume: %s. Copy on %s: %s. A recovery loses %s.", v.Health, printable(kept.Host),
		copyText(kept), pick(kept.Stale, "all later writes", "writes that only other copies have"))
	if !c.yes {
		return errors.New("nothing was changed (want -yes to accept that)")
	}
	if v, err = client.RecoverVolume(ctx, v.ID, kept.HostID); err != nil {
		return err
	}
	return s.print(v, func(w io.Writer) { writeVolume(w, &v) })
}
