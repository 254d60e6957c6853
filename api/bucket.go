package api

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
