package target

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/kilonova-cloud/kilonova/internal/s3client"
)

// S3Options name a bucket, which must exist.
type S3Options struct {
	Endpoint  string // URL of the server
	Bucket    string
	Region    string
	Prefix    string // of the names of all objects
	AccessKey string
	SecretKey string
	PathStyle bool // put the bucket into the URL's path, not into the host name
}

const transferTimeout = 10 * time.Minute // for a whole object

// bucket is a store on an S3 server.
type bucket struct {
	name, prefix string
	client       minio.Core
	transport    *http.Transport
}

func newBucket(o S3Options) (*bucket, error) {
	if o.Bucket == "" {
		return nil, errors.New("the name of the bucket is missing")
	}
	client, transport, err := s3client.New(s3client.Options{Endpoint: o.Endpoint, Region: o.Region,
		AccessKey: o.AccessKey, SecretKey: o.SecretKey, PathStyle: o.PathStyle, Attempts: 4})
	if err != nil {
		return nil, err
	}
	return &bucket{name: o.Bucket, prefix: o.Prefix, client: minio.Core{Client: client}, transport: transport}, nil
}

// explain converts an error of the client. It drops the server's message, which may quote the request.
func (b *bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	r := minio.ToErrorResponse(err)
	switch {
	case r.Code == "NoSuchKey":
		return fs.ErrNotExist
	case r.Code == "NoSuchBucket":
		return fmt.Errorf("the bucket %q does not exist", b.name)
	case r.StatusCode == http.StatusPreconditionFailed || r.Code == "ConditionalRequestConflict":
		return fs.ErrExist
	case r.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(r.Code, "QuotaExceeded"):
		return errFull
	case r.StatusCode != 0:
		return fmt.Errorf("the S3 server answers %d %.64q", r.StatusCode, r.Code)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	return fmt.Errorf("no response from the S3 server: %v", err)
}

func (b *bucket) read(ctx context.Context, name string, buffer []byte, limit int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	body, info, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, b.explain(err)
	}
	defer func() { _ = body.Close() }()
	if info.Size < 0 {
		return nil, errors.New("the S3 server sends no Content-Length")
	}
	return readSized(body, info.Size, buffer, limit)
}

func (b *bucket) readAt(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	var o minio.GetObjectOptions
	if err := o.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}
	body, info, _, err := b.client.GetObject(ctx, b.name, b.prefix+name, o)
	if err != nil {
		return nil, b.explain(err)
	}
	defer func() { _ = body.Close() }()
	if info.Size != length {
		return nil, fmt.Errorf("the S3 server sends %d bytes for a range of %d", info.Size, length)
	}
	return readSized(body, length, nil, length)
}

func (b *bucket) size(ctx context.Context, name string) (int64, error) {
	info, err := b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	return info.Size, b.explain(err)
}

// put sends one request, so no unfinished upload is left. The server checks the data by its MD5.
func (b *bucket) put(ctx context.Context, name string, data []byte, o minio.PutObjectOptions) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	o.ContentType = "application/octet-stream"
	o.DisableMultipart = true
	o.SendContentMd5, o.DisableContentSha256 = true, true
	_, err := b.client.Client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(data), int64(len(data)), o)
	return err
}

func (b *bucket) write(ctx context.Context, name string, data []byte) error {
	return b.explain(b.put(ctx, name, data, minio.PutObjectOptions{}))
}

// create looks for the object first, because some servers ignore or refuse If-None-Match. There two
// callers may both succeed. If that replaces a key, Commit misses the chunks of the lost one.
func (b *bucket) create(ctx context.Context, name string, data []byte) error {
	if _, err := b.size(ctx, name); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	var o minio.PutObjectOptions
	o.SetMatchETagExcept("*")
	err := b.put(ctx, name, data, o)
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented {
		return b.write(ctx, name, data)
	}
	return b.explain(err)
}

func (b *bucket) remove(ctx context.Context, name string) error {
	err := b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (b *bucket) list(ctx context.Context, folder string, recursive bool) (map[string]int64, error) {
	prefix := b.prefix
	if folder != "" {
		prefix += folder + "/"
	}
	sizes := map[string]int64{}
	options := minio.ListObjectsOptions{Prefix: prefix, Recursive: recursive}
	for o := range b.client.ListObjectsIter(ctx, b.name, options) {
		if o.Err != nil {
			return nil, b.explain(o.Err)
		}
		sizes[strings.TrimPrefix(o.Key, b.prefix)] = o.Size
	}
	return sizes, ctx.Err() // the iterator may end without an error when the context does
}

func (b *bucket) children(ctx context.Context, folder string) (names []string, err error) {
	sizes, err := b.list(ctx, folder, false)
	for name := range sizes {
		names = append(names, strings.Trim(strings.TrimPrefix(name, folder), "/"))
	}
	return names, err
}

func (b *bucket) sizes(ctx context.Context, folder string) (map[string]int64, error) {
	return b.list(ctx, folder, true)
}

func (*bucket) sync(context.Context, string) error { return nil }

func (*bucket) tidy(context.Context, string) error { return nil }

func (b *bucket) close() { b.transport.CloseIdleConnections() }
