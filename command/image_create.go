package command

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
)

func init() {
	register(func() *definition {
		c := &imageCreate{properties: keyValues{}}
		return &definition{
			name: "image create", usage: "[options] NAME FILE", synopsis: "Upload an image", agent: true, output: true,
			min: 2, max: 2, flags: c.flags, run: c.run,
			prose: "Uploads a disk image from FILE, or from stdin if FILE is -. If the upload fails, the " +
				"command removes the image again.",
		}
	})
}

type imageCreate struct {
	format          string
	minDisk, minRAM int
	public          bool
	properties      keyValues
}

func (c *imageCreate) flags(set *flag.FlagSet) {
	set.StringVar(&c.format, "disk-format", "", "`FORMAT` of the file: qcow2, raw, vmdk, vhd, vhdx, vdi or iso. "+
		"Default: detected from the file")
	set.IntVar(&c.minDisk, "min-disk", 0, "Minimum disk of a flavor for this image, in `GIB`")
	set.IntVar(&c.minRAM, "min-ram", 0, "Minimum memory of a flavor for this image, in `MIB`")
	set.BoolVar(&c.public, "public", false, "Let all projects use the image; for administrators")
	set.Var(c.properties, "property", "A property, `KEY=VALUE`. May be given several times")
}

func (c *imageCreate) run(ctx context.Context, s *session, args []string) error {
	file, total, err := openImage(args[1], s.In)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	content := bufio.NewReaderSize(file, 1<<20)
	if c.format == "" {
		head, _ := content.Peek(formatHead)
		c.format = guessFormat(head, args[1])
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	glance, err := connection.image()
	if err != nil {
		return err
	}
	image, err := images.Create(ctx, glance, c.options(args[0])).Extract()
	if err != nil {
		return friendly(err)
	}
	if err := s.upload(ctx, glance, image.ID, content, total); err != nil {
		return errors.Join(fmt.Errorf("upload: %w", err), removeImage(ctx, glance, image.ID))
	}
	image, err = images.Get(ctx, glance, image.ID).Extract()
	if err != nil {
		return friendly(err)
	}
	view := viewImage(image)
	return s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s  %s  %s\n", view.ID, view.Name, view.Status, view.DiskFormat)
	})
}

func (c *imageCreate) options(name string) images.CreateOpts {
	visibility := images.ImageVisibilityPrivate
	if c.public {
		visibility = images.ImageVisibilityPublic
	}
	return images.CreateOpts{Name: name, DiskFormat: c.format, ContainerFormat: "bare", MinDisk: c.minDisk,
		MinRAM: c.minRAM, Visibility: &visibility, Properties: c.properties}
}

// upload sends the data and shows the progress.
func (s *session) upload(ctx context.Context, glance *gophercloud.ServiceClient, id string, content io.Reader,
	total int64) error {
	p := startProgress(s.Err, s.Terminal)
	defer p.Stop()
	p.Say("uploading %s", progressBar(0, total))
	counted := &countingReader{Reader: content, Notify: func(n int64) {
		if s.Terminal {
			p.Say("uploading %s", progressBar(n, total))
		}
	}}
	if err := imagedata.Upload(ctx, glance, id, counted).ExtractErr(); err != nil {
		return friendly(err)
	}
	p.Say("uploaded %s", byteSize(counted.Count))
	return nil
}

// removeImage removes the image of a failed upload, even after an interrupt has cancelled ctx.
func removeImage(ctx context.Context, glance *gophercloud.ServiceClient, id string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if err := images.Delete(ctx, glance, id).ExtractErr(); err != nil {
		return fmt.Errorf("remove the unfinished image %s: %w", id, friendly(err))
	}
	return nil
}
