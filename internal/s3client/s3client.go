// Package s3client sets up the clients of S3 servers, for image stores and backup targets.
package s3client

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Options configure a client.
type Options struct {
	Endpoint  string // URL of the server
	Region    string // "" selects us-east-1
	AccessKey string
	SecretKey string
	PathStyle bool          // put the bucket into the URL's path, not into the host name
	Timeout   time.Duration // limit for the start of a response; 0 selects 30 s
	Attempts  int           // how often a request is sent before it fails
}

// CheckEndpoint returns an error unless text is the URL of an S3 server, without user, path or
// query.
func CheckEndpoint(text string) error {
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil ||
		strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return errors.New(`is no URL of an S3 server (want, for example, "https://s3.example.org")`)
	}
	return nil
}

// New returns a client and its transport. It connects at the first use, and never through a proxy.
func New(o Options) (*minio.Client, *http.Transport, error) {
	if err := CheckEndpoint(o.Endpoint); err != nil {
		return nil, nil, fmt.Errorf("the endpoint %w", err) // the URL may contain a password
	}
	u, _ := url.Parse(o.Endpoint)
	secure := u.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, nil, err
	}
	transport.ResponseHeaderTimeout = cmp.Or(o.Timeout, 30*time.Second)
	transport.Proxy = nil
	lookup := minio.BucketLookupDNS
	if o.PathStyle {
		lookup = minio.BucketLookupPath
	}
	client, err := minio.New(u.Host, &minio.Options{Creds: credentials.NewStaticV4(o.AccessKey, o.SecretKey, ""),
		Secure: secure, Region: cmp.Or(o.Region, "us-east-1"), BucketLookup: lookup, Transport: transport,
		MaxRetries: o.Attempts})
	return client, transport, err
}
