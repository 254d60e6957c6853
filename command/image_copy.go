package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &imageCopy{}
		return &definition{
			name: "image copy", usage: "[options] IMAGE", synopsis: "Copy an image to another region", agent: true,
			output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Copies an image to the region of -to, with its id, name and properties. A public or community " +
				"image keeps its owner and visibility, and the copy of any other is private to your project. An " +
				"administrator's copy always keeps them, and also " +
				"opens a project's private copy of a public image to all. Otherwise nothing changes if the region " +
				"has the image. An interrupt ends only the waiting.",
		}
	})
}

type imageCopy struct {
	to     string
	detach bool
}

func (c *imageCopy) flags(set *flag.FlagSet) {
	set.StringVar(&c.to, "to", "", "`NAME` of the region that gets the copy. Required")
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the data")
}

func (c *imageCopy) run(ctx context.Context, s *session, args []string) error {
	if c.to == "" {
		return usagef("missing -to (want a region of `kilonova region list`)")
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	from := connection.clients.CatalogRegion()
	switch token := connection.token(); {
	case len(token.Regions()) < 2:
		return errors.New("the cloud has only one region (want `kilonova region join` in another cluster)")
	case from == "":
		return usagef("missing -region (want the one that has the image)")
	case from == c.to:
		return usagef("the image is in region %s (want another one in -to, or its source in -region)", from)
	}
	glance, err := connection.image()
	if err != nil {
		return err
	}
	source, err := findActiveImage(ctx, glance, args[0])
	if err != nil {
		return err
	}
	client := connection.native.In(c.to)
	copied, err := client.CopyImage(ctx, source.ID, from)
	if err == nil && !c.detach && copied.Status == "importing" {
		progress := startProgress(s.Err, s.Terminal)
		progress.Say("copying %s from %s to %s", byteSize(source.SizeBytes), from, c.to)
		err = pollNative(ctx, func() (done bool, err error) {
			copied, err = client.ImageCopy(ctx, source.ID)
			return copied.Status != "importing", err
		})
		progress.Stop()
	}
	switch {
	case err != nil:
		return err
	case copied.Status == "queued":
		return fmt.Errorf("the copy has failed, and the same command tries again: %s", printable(copied.Reason))
	}
	return s.print(copied, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s  %s in %s\n", copied.ID, printable(copied.Name), copied.Status, c.to)
	})
}

// pollNative calls ask until it is done or is refused. It bears servers that do not answer for followOutage.
func pollNative(ctx context.Context, ask func() (done bool, err error)) error {
	answered := time.Now()
	for pause := 50 * time.Millisecond; ; pause = min(pause+pause/4, time.Second) {
		done, err := ask()
		refused, _ := errors.AsType[*api.Error](err)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && done:
			return nil
		case err == nil:
			answered = time.Now()
		case refused != nil && refused.Status < http.StatusInternalServerError || time.Since(answered) > followOutage:
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}
