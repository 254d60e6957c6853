package api

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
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
}

// BucketPage has objects whose keys begin with a prefix, in the order of the keys.
type BucketPage struct {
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

// Objects returns a page of the objects and folders below a prefix. marker is that of the last page, or "".
func (c *Client) Objects(ctx context.Context, bucket, prefix, marker string) (page BucketPage, err error) {
	err = c.get(ctx, bucketPath(bucket)+"/objects", url.Values{"prefix": {prefix}, "marker": {marker}}, &page)
	return page, err
}

// OpenObject returns the data of an object. The caller closes it.
func (c *Client) OpenObject(ctx context.Context, bucket, key string) (io.ReadCloser, error) {
	response, err := c.do(ctx, http.MethodGet, bucketPath(bucket)+"/object", url.Values{"key": {key}}, nil)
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

// DeleteObject deletes an object. It is no error if there is none.
func (c *Client) DeleteObject(ctx context.Context, bucket, key string) error {
	return c.Call(ctx, http.MethodDelete, bucketPath(bucket)+"/object?key="+url.QueryEscape(key), nil, nil)
}
