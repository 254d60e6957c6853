package api

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// Bucket is a bucket of the object storage.
type Bucket struct {
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	CreatedAt Time   `json:"created_at"`
}

// BucketObject is an object in a bucket.
type BucketObject struct {
	Key        string `json:"key"`
	Size       int64  `json:"size"` // in bytes
	ModifiedAt Time   `json:"modified_at"`
	// Version is empty in a bucket without versioning.
	Version      string `json:"version,omitempty"`
	Superseded   bool   `json:"superseded,omitempty"`    // the key has a later version
	DeleteMarker bool   `json:"delete_marker,omitempty"` // it has no data, and hides the earlier versions
}

// BucketPage has objects whose keys begin with a prefix, in the order of the keys.
type BucketPage struct {
	Versioning    string `json:"versioning,omitempty"`     // Enabled or Suspended, if the bucket has versions
	VersionMarker string `json:"version_marker,omitempty"` // goes with Marker in a list of versions

	Objects []BucketObject `json:"objects"`
	Folders []string       `json:"folders"`          // each stands for the keys that are equal up to the next slash
	Marker  string         `json:"marker,omitempty"` // of the next page, if there is one
}

func bucketPath(name string) string { return "/v1/buckets/" + url.PathEscape(name) }

// Buckets lists the buckets of the token's project. An SDK for S3 can do more with them.
func (c *Client) Buckets(ctx context.Context) ([]Bucket, error) {
	return list[Bucket](ctx, c, "/v1/buckets", nil, "buckets")
}

// CreateBucket creates a private bucket.
func (c *Client) CreateBucket(ctx context.Context, name string) error {
	return c.Call(ctx, http.MethodPut, bucketPath(name), nil, nil)
}

// DeleteBucket deletes an empty bucket.
func (c *Client) DeleteBucket(ctx context.Context, name string) error {
	return c.Call(ctx, http.MethodDelete, bucketPath(name), nil, nil)
}

// ObjectFilter selects a page of a bucket. The markers are those of the last page.
type ObjectFilter struct {
	Prefix, Marker string
	Versions       bool // also earlier versions and delete markers
	VersionMarker  string
}

// Objects returns a page of the objects and folders of a bucket.
func (c *Client) Objects(ctx context.Context, bucket string, f ObjectFilter) (page BucketPage, err error) {
	query := url.Values{"prefix": {f.Prefix}, "marker": {f.Marker}, "versions": {strconv.FormatBool(f.Versions)}}
	if f.VersionMarker != "" {
		query.Set("version_marker", f.VersionMarker)
	}
	err = c.get(ctx, bucketPath(bucket)+"/objects", query, &page)
	return page, err
}

func objectQuery(key, version string) url.Values {
	if version == "" {
		return url.Values{"key": {key}}
	}
	return url.Values{"key": {key}, "version": {version}}
}

// OpenObject returns the data of a version of an object; "" is the newest. The caller closes it.
func (c *Client) OpenObject(ctx context.Context, bucket, key, version string) (io.ReadCloser, error) {
	response, err := c.do(ctx, http.MethodGet, bucketPath(bucket)+"/object", objectQuery(key, version), nil)
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

// ObjectOptions describe the write of an object.
type ObjectOptions struct {
	ContentType string // "" is application/octet-stream
	OnlyNew     bool   // fail with 412 if the key exists
}

// PutObject stores the first size bytes of data under a key.
func (c *Client) PutObject(ctx context.Context, bucket, key string, data io.ReaderAt, size int64,
	o ObjectOptions) error {
	header := http.Header{"Content-Type": {cmp.Or(o.ContentType, binaryType)}}
	if o.OnlyNew {
		header.Set("If-None-Match", "*")
	}
	return c.withHeader(header).upload(ctx, bucketPath(bucket)+"/object", url.Values{"key": {key}}, data, size)
}

// DeleteObject deletes a version of an object for good. With "" it deletes the object, which in a bucket with
// versioning only adds a delete marker. It is no error if there is no such object.
func (c *Client) DeleteObject(ctx context.Context, bucket, key, version string) error {
	return c.Call(ctx, http.MethodDelete, bucketPath(bucket)+"/object?"+objectQuery(key, version).Encode(), nil, nil)
}
