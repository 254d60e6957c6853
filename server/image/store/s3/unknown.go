package s3

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxEraBytes bounds the read of an object that something else may have written.
const maxEraBytes = 64 << 20

// observe calls Observe with the bucket's blob.EraFile. It lies in the bucket, so that the next leader
// and a cluster on new machines find it.
func (s *Store) observe(ctx context.Context, core nomadlike.Core) error {
	file, err := s.readEra(ctx)
	if err != nil {
		return err
	}
	rd, err := core.Read(ctx)
	if err != nil {
		return err
	}
	changed, err := s.unknown.Observe(rd, file, func() ([]blob.Info, error) { return s.unnamed(ctx, rd) })
	if err == nil && changed != nil {
		err = s.writeEra(ctx, changed)
	}
	return cmp.Or(err, s.unknown.Report(ctx, core, rd))
}

// unnamed lists the objects that no image uses.
func (s *Store) unnamed(ctx context.Context, rd state.Reader) (all []blob.Info, _ error) {
	options := minio.ListObjectsOptions{Prefix: s.opts.Prefix, Recursive: true}
	for o := range s.client.ListObjectsIter(ctx, s.opts.Bucket, options) {
		if o.Err != nil {
			return nil, s.failure(ctx, "list its images", o.Err)
		}
		if sha := strings.TrimPrefix(o.Key, s.opts.Prefix); len(sha) == 128 && !s.isUsed(rd, sha) {
			all = append(all, blob.Info{SHA512: sha, Size: o.Size})
		}
	}
	return all, ctx.Err() // the iterator may end without an error when the context does
}

func (s *Store) writeEra(ctx context.Context, note []byte) error {
	_, err := s.client.PutObject(ctx, s.opts.Bucket, s.key(blob.EraFile), bytes.NewReader(note), int64(len(note)),
		minio.PutObjectOptions{ContentType: "application/json"})
	if err != nil {
		return s.failure(ctx, "write "+blob.EraFile, err)
	}
	return nil
}

// readEra returns nil if the bucket has no blob.EraFile.
func (s *Store) readEra(ctx context.Context) (file []byte, err error) {
	core := minio.Core{Client: s.client}
	r, _, _, err := core.GetObject(ctx, s.opts.Bucket, s.key(blob.EraFile), minio.GetObjectOptions{})
	if err == nil {
		defer func() { _ = r.Close() }()
		file, err = io.ReadAll(io.LimitReader(r, maxEraBytes))
	}
	if err == nil {
		return file, nil
	}
	err = s.failure(ctx, "read "+blob.EraFile, err)
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, nil
	}
	return nil, err
}
