package api

import (
	"context"
	"io"
	"net/url"
)

// Distribution is a cloud image that `kilonova image create` knows by a short name.
type Distribution struct {
	Name       string            `json:"name"`
	Root       string            `json:"root"` // the beginning of both URLs, which a mirror replaces
	URL        string            `json:"url"`
	SumsURL    string            `json:"sums_url"`
	DiskFormat string            `json:"disk_format"`
	MinDiskGiB int               `json:"min_disk_gib"`
	MinRAMMiB  int               `json:"min_ram_mib"`
	Properties map[string]string `json:"properties"`
}

// Distributions lists the cloud images that have short names.
func (c *Client) Distributions(ctx context.Context) ([]Distribution, error) {
	return list[Distribution](ctx, c, "/v1/distributions", nil, "distributions")
}

// UploadImage stores a file as the data of a queued image. The server unpacks it if it is compressed or an archive.
func (c *Client) UploadImage(ctx context.Context, id, fileName string, data io.ReaderAt, size int64) error {
	return c.upload(ctx, "/v1/images/"+url.PathEscape(id)+"/file", url.Values{"name": {fileName}}, data, size)
}
