package config

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/s3client"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/glance"
	"github.com/kilonova-cloud/kilonova/server/image/fetch"
)

const imagePath = "server.image"

// Image is the image block within server. The limits have the names of Glance's; -1 is no limit.
type Image struct {
	// `builtin`: the Image service of this cluster. `glance`: the cluster uses the images of an
	// existing [Glance](images.md#a-cloud-that-has-a-glance), which the next settings describe;
	// `/image` is not served, and the settings after them apply to images that the cluster had
	// before. `endpoint` is as in Glance's catalog, for example `https://glance.example.org:9292`.
	// The user reads and writes image data, and needs the role `admin` or rules that permit it.
	Mode string `hcl:"mode,optional" default:"builtin" json:"-"`

	External `json:"glance"`
	// Further endpoints of the same Glance, which a server uses in turn when one fails. Nova's
	// `api_servers`.
	FallbackEndpoints []string `hcl:"fallback_endpoints,optional"`

	// Limit of a project's image data in MiB. An upload is checked when it begins, by the size that
	// it announces, and when it ends.
	SizeTotal int `hcl:"image_size_total,optional" default:"-1" min:"-1"`
	// Limit of data in MiB that a project has staged or is importing.
	StageTotal int `hcl:"image_stage_total,optional" default:"-1" min:"-1"`
	// Limit of a project's images.
	CountTotal int `hcl:"image_count_total,optional" default:"-1" min:"-1"`
	// Limit of images that a project uploads at the same time.
	CountUploading int `hcl:"image_count_uploading,optional" default:"-1" min:"-1"`

	// Number of servers that keep the data of an image; 0 means all of them.
	Copies int `hcl:"copies,optional" min:"0"`
	// How often a server compares the data of its images with their hashes, at 64 MiB per second.
	// `0s` means never.
	VerifyInterval time.Duration `hcl:"verify_interval,optional" default:"168h" min:"0s"`

	// Import methods that users may choose; `[]` disables imports.
	ImportMethods []string `hcl:"enabled_import_methods,optional" default:"glance-direct,web-download,copy-image,glance-download"`
	// How long the record of a finished import is kept.
	TaskTTL time.Duration `hcl:"task_time_to_live,optional" default:"48h" min:"1m"`
	// Store for data of requests that name none: `servers`, or the name of an `s3` block.
	DefaultStore string      `hcl:"default_store,optional" default:"servers"`
	WebDownload  WebDownload `hcl:"web_download,block"`
	S3           []S3Store   `hcl:"s3,block"`
}

// WebDownload is the web_download block within image. It has the names of Glance's
// [import_filtering_opts].
type WebDownload struct {
	// Schemes that URLs may have; only `http` and `https` exist.
	AllowedSchemes []string `hcl:"allowed_schemes,optional" default:"http,https"`
	// Schemes that URLs may not have. Needs `allowed_schemes = []`.
	DisallowedSchemes []string `hcl:"disallowed_schemes,optional"`
	// The only host names and addresses that URLs may have, inside addresses included.
	AllowedHosts []string `hcl:"allowed_hosts,optional"`
	// Host names and addresses that URLs may not have. An address also applies to names that
	// resolve to it.
	DisallowedHosts []string `hcl:"disallowed_hosts,optional"`
	// Ports that URLs may have.
	AllowedPorts []int `hcl:"allowed_ports,optional" default:"80,443"`
	// Ports that URLs may not have. Needs `allowed_ports = []`.
	DisallowedPorts []int `hcl:"disallowed_ports,optional"`
	// Inside networks that may be reached, for example `10.1.0.0/16`.
	AllowedNetworks []string `hcl:"allowed_networks,optional"`
}

// S3Store is an s3 block within image: a store of images in a bucket.
type S3Store struct {
	Name string `hcl:"name,label"`
	// Description that users see.
	Description string `hcl:"description,optional"`
	// URL of the server, for example `https://s3.example.org`.
	Endpoint string `hcl:"endpoint,optional" unset:"required"`
	// Name of an existing bucket.
	Bucket string `hcl:"bucket,optional" unset:"required"`
	// Region of the bucket.
	Region string `hcl:"region,optional" default:"us-east-1"`
	// Access key.
	AccessKey string `hcl:"access_key,optional" unset:"required"`
	// Secret key. Prefer `secret_key_file`.
	SecretKey string `hcl:"secret_key,optional" secret:"true"`
	// Absolute path of a file with the secret key.
	SecretKeyFile string `hcl:"secret_key_file,optional" json:"-"`
	// Whether the bucket is part of the URL's path (`true`) or of its host name (`false`).
	PathStyle bool `hcl:"path_style,optional" default:"true"`
	// Prefix of the names of all objects. Other objects in the bucket are left alone.
	Prefix string `hcl:"prefix,optional"`
}

func (r *resolver) image() {
	i := &r.config.Server.Image
	switch i.Mode {
	case "builtin":
		r.requireMode(imagePath, "glance", i.External)
		i.External = External{}
		if len(i.FallbackEndpoints) > 0 {
			r.errorf(imagePath+".fallback_endpoints", `has no effect without %s.mode = "glance"`, imagePath)
		}
	case "glance":
		r.externalService(imagePath, i.Mode, "https://glance.example.org:9292", &i.External)
		for _, endpoint := range i.FallbackEndpoints {
			const path = imagePath + ".fallback_endpoints"
			if u, err := url.Parse(endpoint); err == nil && u.User != nil { // it appears in logs
				r.errorf(path, "invalid URL %q (want none with a user or password)", u.Redacted())
			} else {
				r.url(path, endpoint, "https://glance2.example.org:9292")
			}
		}
	default:
		r.errorf(imagePath+".mode", `invalid mode %q (want "builtin" or "glance")`, i.Mode)
	}
	methods := []string{images.ImportDirect, images.ImportDownload, images.ImportCopy, images.ImportRegion}
	for n, m := range i.ImportMethods {
		if !slices.Contains(methods, m) || slices.Contains(i.ImportMethods[:n], m) {
			r.errorf(imagePath+".enabled_import_methods", "unknown or duplicate method %q (want some of %s)", m,
				strings.Join(methods, ", "))
		}
	}
	r.webDownload()
	ids := []string{images.StoreServers}
	for n := range i.S3 {
		r.s3Store(&i.S3[n])
		ids = append(ids, i.S3[n].Name)
	}
	if !slices.Contains(ids, i.DefaultStore) {
		r.errorf(imagePath+".default_store", "unknown store %q (want one of %s)", i.DefaultStore,
			strings.Join(ids, ", "))
	}
}

func (r *resolver) webDownload() {
	const path = imagePath + ".web_download."
	w := &r.config.Server.Image.WebDownload
	for name, list := range map[string][]string{
		"allowed_schemes": w.AllowedSchemes, "disallowed_schemes": w.DisallowedSchemes} {
		for _, s := range list {
			if s != "http" && s != "https" {
				r.errorf(path+name, "invalid scheme %q (want http or https)", s)
			}
		}
	}
	for name, list := range map[string][]string{
		"allowed_hosts": w.AllowedHosts, "disallowed_hosts": w.DisallowedHosts} {
		for _, h := range list {
			if _, ok := fetch.Host(strings.Trim(h, "[]")); !ok {
				r.errorf(path+name, `invalid host %q (want a name or address, for example "images.example.org")`, h)
			}
		}
	}
	for name, list := range map[string][]int{
		"allowed_ports": w.AllowedPorts, "disallowed_ports": w.DisallowedPorts} {
		for _, p := range list {
			if p < 1 || p > 65535 {
				r.errorf(path+name, "invalid port %d (want 1 to 65535)", p)
			}
		}
	}
	for _, text := range w.AllowedNetworks {
		if p, err := netip.ParsePrefix(text); err != nil || p != p.Masked() {
			r.errorf(path+"allowed_networks", `invalid network %q (want, for example, "10.1.0.0/16")`, text)
		}
	}
}

func (r *resolver) s3Store(b *S3Store) {
	path := r.labelled(imagePath+".s3", b.Name)
	if b.Name == images.StoreServers {
		r.errorf(path, "reserved name: it is that of the servers' own store")
	}
	if b.AccessKey == "" || b.SecretKey == "" && b.SecretKeyFile == "" {
		r.errorf(path, "missing keys (want access_key, and secret_key_file with the path of a file that holds the "+
			"secret key)")
	}
	b.SecretKey = r.secret(path, "secret_key", b.SecretKey, b.SecretKeyFile)
	if err := s3client.CheckEndpoint(b.Endpoint); err != nil {
		r.errorf(JoinPath(path, "endpoint"), "%v", err)
	}
	if b.Bucket == "" {
		r.errorf(JoinPath(path, "bucket"), "missing (want the name of an existing bucket)")
	}
}

// Client returns a client of the Glance. current returns the state, which decides whether it may write.
func (i *Image) Client(current func() state.Reader, logger hclog.Logger) (*glance.Client, error) {
	transport, err := i.transport(current, i.FallbackEndpoints...)
	if err != nil {
		return nil, err
	}
	return glance.New(glance.Config{Endpoint: i.Endpoint, AuthURL: i.AuthURL, Username: i.Username,
		Password: i.Password, UserDomain: i.UserDomain, Project: i.Project,
		ProjectDomain: i.ProjectDomain, Transport: transport, Logger: logger, Fallbacks: i.FallbackEndpoints}), nil
}

// Limits returns the limits by their names.
func (i *Image) Limits() images.ImageLimits {
	return images.ImageLimits{images.ImageSizeTotal: int64(i.SizeTotal), images.ImageStageTotal: int64(i.StageTotal),
		images.ImageCountTotal: int64(i.CountTotal), images.ImageCountUploading: int64(i.CountUploading)}
}

// Rules returns which URLs servers may fetch for users.
func (w *WebDownload) Rules() fetch.Rules {
	r := fetch.Rules{AllowedSchemes: w.AllowedSchemes, DisallowedSchemes: w.DisallowedSchemes,
		AllowedHosts: w.AllowedHosts, DisallowedHosts: w.DisallowedHosts,
		AllowedPorts: w.AllowedPorts, DisallowedPorts: w.DisallowedPorts}
	for _, text := range w.AllowedNetworks {
		r.AllowedNetworks = append(r.AllowedNetworks, netip.MustParsePrefix(text)) // Load has checked it
	}
	return r
}
