package api

import (
	"context"
	"net/url"
)

// ImageCopy is an image that a region has copied from another one, or is copying.
type ImageCopy struct {
	ID         string `json:"id"`
	Name       string `json:"name"`
	Owner      string `json:"owner"`
	Visibility string `json:"visibility"`
	// Status is the image's: importing, and then active, or queued after a failure.
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"` // why it is queued
}

// ImageCopyRequest names the region that has an image.
type ImageCopyRequest struct {
	From string `json:"from"`
}

// CopyImage lets the client's region copy an image of the region from, and returns before the data has arrived. It
// does nothing if the region has the image or is copying it.
func (c *Client) CopyImage(ctx context.Context, id, from string) (i ImageCopy, err error) {
	err = c.put(ctx, "/v1/image-copies/"+url.PathEscape(id), ImageCopyRequest{from}, &i)
	return i, err
}

// ImageCopy returns how far CopyImage has come.
func (c *Client) ImageCopy(ctx context.Context, id string) (i ImageCopy, err error) {
	err = c.get(ctx, "/v1/image-copies/"+url.PathEscape(id), nil, &i)
	return i, err
}
