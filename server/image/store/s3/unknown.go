package s3

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxEraBytes bounds the read of an object that something else may have written.
const maxEraBytes = 4096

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
	changed := s.unknown.Observe(rd, file, time.Now())
	if changed == nil {
		return nil
	}
	_, err = s.client.PutObject(ctx, s.opts.Bucket, s.key(blob.EraFile), bytes.NewReader(changed), int64(len(changed)),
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
