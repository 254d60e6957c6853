package api

import "context"

// LostObject is an object of S3 whose data no server has.
type LostObject struct {
	ProjectID string `json:"project_id"`
	Bucket    string `json:"bucket"`
	Key       string `json:"key"`
	Size      int64  `json:"size"` // in bytes
	// Version is empty in a bucket without versioning.
	Version string `json:"version,omitempty"`
}

// LostObjects returns the objects whose data is lost, by bucket and key.
func (c *Client) LostObjects(ctx context.Context) ([]LostObject, error) {
	return list[LostObject](ctx, c, "/v1/operator/lost-objects", nil, "objects")
}
