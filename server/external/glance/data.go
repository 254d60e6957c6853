package glance

import (
	"context"
	"io"
	"net/http"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

var _ store.Store = (*Client)(nil)

// Info implements store.Store.
func (c *Client) Info() store.Info {
	return store.Info{ID: images.StoreGlance, Description: "The Image service at " + c.cfg.Endpoint, Type: "glance",
		Properties: map[string]any{}}
}

// Put implements store.Store. Glance copies images with its own import methods, and snapshots
// arrive through Receive, so Put always fails.
func (c *Client) Put(context.Context, nomadlike.Core, nomadlike.BlobSums) ([]structs.ServerID, error) {
	return nil, structs.Errorf(structs.KindNotSupported,
		"cannot copy images to the Image service at %s; use its own import methods", c.cfg.Endpoint)
}

// Open implements store.Store.
func (c *Client) Open(ctx context.Context, _ nomadlike.Core, i *images.Image) (io.ReadCloser, int64, error) {
	body, err := c.download(ctx, i.ID)
	if err != nil {
		return nil, 0, err
	}
	return store.Verified(body, i.Size, i.SHA512), i.Size, nil
}

// Data implements compute.Images.
func (c *Client) Data(ctx context.Context, i *images.Image) (io.ReadCloser, error) {
	return c.download(ctx, i.ID)
}

// download returns the data of an image without verifying it.
func (c *Client) download(ctx context.Context, id structs.ImageID) (io.ReadCloser, error) {
	g, err := c.ownSession(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := g.Request(ctx, http.MethodGet, g.ResourceBase+path(id)+"/file", &gophercloud.RequestOpts{
		KeepResponseBody: true, OkCodes: []int{http.StatusOK},
		MoreHeaders: map[string]string{"Accept": "application/octet-stream"}})
	if err != nil {
		return nil, c.failure(err)
	}
	return resp.Body, nil
}

// Receive uploads the data of a snapshot to Glance. It succeeds without an upload if the image
// already has the data, for example after an attempt whose response was lost. It returns
// KindNotFound if the image has been deleted.
func (c *Client) Receive(ctx context.Context, i *images.Image, format string, sums nomadlike.BlobSums,
	r io.ReadSeeker) error {
	g, err := c.ownSession(ctx)
	if err != nil {
		return err
	}
	now, err := c.get(ctx, g, i.ID)
	if err != nil {
		return err
	}
	if now.Status != images.ImageActive {
		if err := c.fill(ctx, g, now, format, r); err != nil {
			return err
		}
		if now, err = c.get(ctx, g, i.ID); err != nil {
			return err
		}
	}
	if now.Status != images.ImageActive || now.Size != sums.Size || now.SHA512 != "" && now.SHA512 != sums.SHA512 {
		return structs.Errorf(structs.KindConflict, "Image %s is %s with %d bytes in the Image service (want active "+
			"with %d bytes)", i.ID, now.Status, now.Size, sums.Size)
	}
	return nil
}

// fill uploads the data. It sets the disk format first: the host's driver chose it after the image
// was created.
func (c *Client) fill(ctx context.Context, g *gophercloud.ServiceClient, now *images.Image, format string,
	r io.ReadSeeker) error {
	if format != now.DiskFormat {
		if err := c.call(ctx, g, http.MethodPatch, path(now.ID), patchType, []operation{
			{"replace", "/disk_format", format}}, nil); err != nil {
			return err
		}
	}
	// hide Close from the client, so that it can read r again after a new login
	resp, err := g.Request(ctx, http.MethodPut, g.ResourceBase+path(now.ID)+"/file", &gophercloud.RequestOpts{
		RawBody:          struct{ io.ReadSeeker }{r},
		KeepResponseBody: true,
		OkCodes:          []int{http.StatusNoContent}, MoreHeaders: map[string]string{
			"Content-Type": "application/octet-stream"}})
	if resp != nil {
		_ = resp.Body.Close()
	}
	// Glance has not noticed yet that an earlier upload was interrupted
	if gophercloud.ResponseCodeIs(err, http.StatusConflict) {
		return structs.Errorf(structs.KindUnavailable, "Image %s is still %s in the Image service", now.ID,
			now.Status)
	}
	return c.failure(err)
}
