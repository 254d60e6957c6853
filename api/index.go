package api

// Index is the answer to GET /, which needs no token.
type Index struct {
	APIs []API `json:"apis"`
	// AWSRegion is the region of EC2 and S3, or "" if both are off.
	AWSRegion string `json:"aws_region,omitempty"`
}

// API is one of the APIs of a server.
type API struct {
	Name string `json:"name"`
	Path string `json:"path"`
}
