package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/selftest"
	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
)

// chooseImage returns nil if a blank disk will do.
func (c *operatorSelftest) chooseImage(ctx context.Context, admin *connection,
	hosts []api.Host) (*images.Image, error) {
	in, err := admin.imageAPI()
	if err != nil {
		return nil, err
	}
	asksGuests := !c.apiOnly && slices.ContainsFunc(hosts, func(h api.Host) bool { return !selftest.IsFake(&h) })
	if c.image != "" {
		image, err := findActiveImage(ctx, in.ServiceClient, c.image)
		if err == nil && asksGuests && image.Properties["os_type"] == "windows" {
			return nil, errors.New("an image with Windows cannot run the test's script (want Linux, or -api-only)")
		}
		return image, err
	}
	if !asksGuests && !slices.ContainsFunc(hosts, func(h api.Host) bool { return selftest.IsBareMetal(&h) }) {
		return nil, nil
	}
	// Any other image could be the copy of a machine that must not run twice.
	for _, name := range append(imagefile.DistributionNames(), "kilonova-guest") {
		found, err := imageResource.list(ctx, in, url.Values{"name": {name}, "status": {"active"}}, true)
		if err != nil {
			return nil, err
		}
		for _, item := range found {
			trusted := item.text("visibility") == "public" || item.text("owner") == in.project
			if trusted && item.text("instance_uuid") == "" {
				image := new(images.Image)
				return image, item.into(image)
			}
		}
	}
	return nil, errors.New("the cloud has no distribution's image (want `kilonova image create debian-13`, " +
		"or -image with another Linux that has cloud-init)")
}

// sizeForImage returns the least flavor that a cloud image is sure to boot with.
func sizeForImage(image *images.Image) selftest.Image {
	const gib = 1 << 30
	size := cmp.Or(image.VirtualSize, 20*gib) // an external Glance may not know it
	return selftest.Image{ID: image.ID, MemoryMiB: max(image.MinRAMMegabytes, 512),
		DiskGiB: max(image.MinDiskGigabytes, int((size+gib-1)/gib))}
}

func uploadBlankImage(ctx context.Context, c *connection, name string) (selftest.Image, error) {
	image := selftest.Image{MemoryMiB: 128, DiskGiB: 1}
	in, err := c.imageAPI()
	if err != nil {
		return image, err
	}
	// No system would answer a request to shut down.
	fields := object{"name": name, "disk_format": "raw", "container_format": "bare", "os_shutdown_timeout": "0"}
	err = selftest.API(in.call).Write(ctx, http.MethodPost, imageResource.path, fields, &image)
	if err == nil {
		err = imagedata.Upload(ctx, in.ServiceClient, image.ID, bytes.NewReader(make([]byte, 8<<20))).Err
	}
	if err != nil {
		return image, fmt.Errorf("upload a blank image: %w", cloud.Explain(err))
	}
	return image, nil
}
