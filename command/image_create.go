package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/server/image"
)

func init() {
	register(func() *definition {
		c := &imageCreate{properties: keyValues{}}
		return &definition{
			name: "image create", usage: "[options] [NAME] SOURCE", synopsis: "Upload an image", agent: true,
			output: true, min: 1, max: 2, flags: c.flags, run: c.run,
			complete: complete.PredictOr(complete.PredictSet(imagefile.DistributionNames()...),
				complete.PredictFiles("*")),
			prose: "Creates an image from SOURCE: a file, - for stdin, an http or https URL, or the short name of " +
				"a distribution. Only a short name needs no NAME. The short names are " +
				shortNames() + ".\n\n" +
				"The command unpacks gzip, xz, bzip2 and zstd while it uploads, and takes the only disk from an " +
				"OVA, tar or zip archive. It refuses other archives, web pages, empty and truncated files. If it " +
				"fails or is interrupted, it leaves no image.",
		}
	})
}

func shortNames() string { return strings.Join(imagefile.DistributionNames(), ", ") }

type imageCreate struct {
	format, checksum, mirror string
	minDisk, minRAM          int
	public                   bool
	properties               keyValues
}

func (c *imageCreate) flags(set *flag.FlagSet) {
	set.StringVar(&c.format, "disk-format", "", "`FORMAT` of the unpacked disk: qcow2, raw, vmdk, vhd, vhdx, vdi "+
		"or iso. raw also accepts data that does not look like a disk. Default: detected from the data")
	set.Func("checksum", "`SUM` of SOURCE before it is unpacked: a SHA-512, SHA-256, SHA-1 or "+
		"MD5, or the path or URL of a list such as SHA256SUMS. Default for a short name: the distribution's list",
		func(value string) error {
			if c.checksum = value; value == "" { // as from a variable that is not set
				return errors.New("want a checksum or a list of them")
			}
			return nil
		})
	set.StringVar(&c.mirror, "mirror", "", "`URL` of a mirror of the distribution's directory of images, for a "+
		"short name. Default: $KILONOVA_IMAGE_MIRROR, else the distribution's server")
	set.IntVar(&c.minDisk, "min-disk", 0, "Minimum disk of a flavor for this image, in `GIB`")
	set.IntVar(&c.minRAM, "min-ram", 0, "Minimum memory of a flavor for this image, in `MIB`")
	set.BoolVar(&c.public, "public", false, "Let all projects use the image; for administrators")
	set.Var(c.properties, "property", "A property, `KEY=VALUE`. May be given several times")
}

func (c *imageCreate) run(ctx context.Context, s *session, args []string) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	name, source := args[0], args[len(args)-1]
	known := imagefile.FindDistribution(source)
	if info, err := os.Stat(source); err == nil && !info.IsDir() && len(args) == 2 {
		known = nil // a file of that name
	}
	switch {
	case known != nil:
		var sums string
		source, sums = known.URLs(cmp.Or(c.mirror, os.Getenv("KILONOVA_IMAGE_MIRROR")))
		if !isURL(source) {
			return usagef("invalid mirror (want an http or https URL in -mirror or $KILONOVA_IMAGE_MIRROR)")
		}
		properties := known.Properties()
		maps.Copy(properties, c.properties)
		c.checksum, c.properties = cmp.Or(c.checksum, sums), properties
		c.minDisk, c.minRAM = cmp.Or(c.minDisk, known.MinDisk), cmp.Or(c.minRAM, known.MinRAM)
	case len(args) == 1:
		return usagef("%q is no short name (want one of %s). For a file or URL: kilonova image create NAME SOURCE",
			shownSource(source), shortNames())
	case c.mirror != "":
		return usagef("-mirror needs a short name (one of %s)", shortNames())
	}
	created, err := c.create(ctx, s, name, source)
	if errors.Is(err, fs.ErrNotExist) && !strings.ContainsAny(source, `/\`) {
		err = fmt.Errorf("%w (want a file, a URL or one of %s)", err, shortNames())
	}
	if err != nil {
		return err
	}
	view := viewImage(created)
	err = s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s  %s  %s\n", view.ID, view.Name, view.Status, view.DiskFormat)
	})
	if known != nil {
		_, _ = fmt.Fprintf(s.Err, "Instances need a key pair, and a flavor with at least %d MiB of memory and %d GiB "+
			"of disk. Log in as the user %s.\n", c.minRAM, c.minDisk, c.properties["os_admin_user"])
	}
	return err
}

// create makes an active image from a file, "-" or a URL, and shows the progress on s.Err. It logs
// in when the beginning of the source has been accepted. If it fails, it leaves no image.
func (c *imageCreate) create(ctx context.Context, s *session, name, source string) (*images.Image, error) {
	disk, err := openDisk(ctx, source, s.In, c.format, c.checksum)
	if err != nil {
		return nil, err
	}
	defer disk.close()
	if disk.Member() != "" {
		s.notef("The image gets the disk %q of the archive, and none of the machine's settings.", disk.Member())
	}
	if disk.Unfamiliar && disk.Format == inspect.Raw {
		s.notef("Warning: %s begins with no partition table or common file system, so it may not boot. It is "+
			"uploaded as raw.", disk.Name)
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	glance, err := connection.image()
	if err != nil {
		return nil, err
	}
	if other, err := findImage(ctx, glance, name); err == nil {
		s.notef("Warning: another image has that name, and is %s. To delete it: kilonova image delete %s",
			other.Status, other.ID)
	}
	// An interrupt must not lose the response, which has the id of the image to remove.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	response := images.Create(creating, glance, c.options(name, disk.Format))
	created, err := response.Extract()
	if err != nil {
		return nil, cloud.Explain(err)
	}
	id := created.ID
	if room, err := strconv.ParseInt(response.Header.Get(image.RoomHeader), 10, 64); err == nil {
		disk.limit = room
	}
	if err = s.upload(ctx, glance, id, disk); err == nil {
		created, err = images.Get(ctx, glance, id).Extract()
		err = cloud.Explain(err)
	}
	if err != nil {
		return nil, errors.Join(err, removeImage(ctx, glance, id))
	}
	return created, nil
}

func (c *imageCreate) options(name, format string) images.CreateOpts {
	visibility := images.ImageVisibilityPrivate
	if c.public {
		visibility = images.ImageVisibilityPublic
	}
	return images.CreateOpts{Name: name, DiskFormat: format, ContainerFormat: "bare", MinDisk: c.minDisk,
		MinRAM: c.minRAM, Visibility: &visibility, Properties: c.properties}
}

// upload sends the data and shows the progress.
func (s *session) upload(ctx context.Context, glance *gophercloud.ServiceClient, id string, d *disk) error {
	if err := d.fits(d.Least); err != nil {
		return err
	}
	p := startProgress(s.Err, s.Terminal)
	defer p.Stop()
	doing := "uploading"
	if d.Packing() != "" {
		doing = "unpacking " + d.Packing() + " and uploading"
	}
	p.Say("reading %s", d.Name)
	shown := int64(-1)
	progress := func(read int64) {
		step := read >> 28 // a log gets a line for each tenth, or else for 256 MiB
		if d.Total > 0 {
			step = read * 10 / d.Total
		}
		if s.Terminal || step != shown {
			shown = step
			p.Say("%s %s", doing, progressBar(read, d.Total))
		}
	}
	// The body is chunked, and has no last chunk if copyTo fails. So a source with a wrong checksum
	// never becomes an active image.
	body, w := io.Pipe()
	copied := make(chan error, 1)
	go func() {
		err := d.copyTo(w, progress)
		copied <- err
		_ = w.CloseWithError(err)
	}()
	_, err := glance.Put(ctx, glance.ServiceURL("images", id, "file"), body, nil, &gophercloud.RequestOpts{
		OkCodes: []int{http.StatusNoContent},
		// With Expect, a refusal arrives before the data is sent.
		MoreHeaders: map[string]string{"Content-Type": "application/octet-stream", "Expect": "100-continue"}})
	_ = body.Close()
	d.cancel(io.ErrClosedPipe)
	if cause := <-copied; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return cause
	}
	if err != nil {
		return fmt.Errorf("upload: %w", cloud.Explain(err))
	}
	result := "uploaded " + byteSize(d.Size)
	if d.Trailer {
		result += "; ignored the bytes after the gzip data"
	}
	if d.Sum != nil {
		result += "; the " + d.Sum.Name + " is correct"
	}
	p.Say("%s", result)
	return nil
}

// cleanupTimeout limits the requests that an interrupt does not cancel.
const cleanupTimeout = 30 * time.Second

// removeImage removes the image of a failed upload, even after an interrupt has cancelled ctx.
func removeImage(ctx context.Context, glance *gophercloud.ServiceClient, id string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if err := images.Delete(ctx, glance, id).ExtractErr(); err != nil {
		return fmt.Errorf("remove the unfinished image %s: %w", id, cloud.Explain(err))
	}
	return nil
}
