package image

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/fetch"
	"github.com/kilonova-cloud/kilonova/server/image/importer"
	"github.com/kilonova-cloud/kilonova/server/image/metadef"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// Options are the settings of the service. Comments name Glance's settings.
type Options struct {
	Logger hclog.Logger // nil: no log
	// MaxSize is the size of the largest image in bytes; 0 is 1 TiB ([DEFAULT]image_size_cap).
	MaxSize int64
	// DefaultLimit is the page size of lists without a limit, MaxLimit the largest page size; 0 is
	// 25 and 1000 (limit_param_default, api_limit_max).
	DefaultLimit, MaxLimit int
	// MaxProperties, MaxTags and MaxMembers limit each image; 0 is 128, a negative number is no
	// limit (image_property_quota, image_tag_quota, image_member_quota).
	MaxProperties, MaxTags, MaxMembers int
	// Limits apply to each project for which Keystone has no limit; nil is no limit.
	Limits images.ImageLimits
	// UploadIdle is the time after which an upload that sends no data is aborted; 0 is 5 minutes.
	UploadIdle time.Duration
	// Stores keep the data of images; nil is the servers' own store alone.
	Stores *store.Set
	// ImportMethods are the methods that clients may use; nil is glance-direct, web-download,
	// copy-image and glance-download (enabled_import_methods).
	ImportMethods []string
	// Fetch downloads images for web-download; nil applies Glance's default restrictions.
	Fetch Fetcher
	// Objects opens disks in the object storage; nil refuses their imports.
	Objects importer.Objects
	// Regions reaches the images of other regions; nil refuses their imports.
	Regions Regions
	// TaskTTL is how long the record of a finished import is kept; 0 is 48 hours
	// (task_time_to_live).
	TaskTTL time.Duration
	// TaskLease is how long a server's claim of an import lasts without renewal; 0 is the default
	// of package worker.
	TaskLease time.Duration
	// Imports runs the imports; nil is a new engine of NewImports. The caller has to run it.
	Imports *importer.Engine
}

// Fetcher downloads images. A fetch.Client is one.
type Fetcher interface {
	importer.Fetcher
	// Check returns an error if the URL is malformed or not permitted. It does not connect.
	Check(url string) error
}

// NewImports returns the engine that runs the imports of a service with these options. Set it as
// Options.Imports, and run it.
func NewImports(o Options) *importer.Engine {
	defaults(&o)
	limits := o.Limits
	return importer.New(importer.Options{Logger: o.Logger, Stores: o.Stores, Fetch: o.Fetch, MaxSize: o.MaxSize,
		Lease: o.TaskLease, Objects: o.Objects, Regions: o.Regions,
		Limits: func(rd state.Reader, p structs.ProjectID) images.ImageLimits {
			return images.GetImageLimits(rd, p, limits)
		}})
}

// Service is the Image service on a cluster. It is safe for concurrent use and has no state of its
// own, so any number of them may work on one cluster.
type Service struct {
	core nomadlike.Core
	opts Options
	log  hclog.Logger
}

// New returns the Image service. core may be nil if only the routes or the options are needed.
func New(core nomadlike.Core, o Options) *Service {
	defaults(&o)
	if o.Imports == nil {
		o.Imports = NewImports(o)
	}
	return &Service{core: core, opts: o, log: o.Logger}
}

// Options returns the settings of the service, with defaults in place of zero values.
func (s *Service) Options() Options { return s.opts }

// Metadefs returns the metadata definitions.
func (s *Service) Metadefs() *metadef.Service { return metadef.New(s.core) }

func defaults(o *Options) {
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.MaxSize <= 0 {
		o.MaxSize = 1 << 40
	}
	if o.UploadIdle <= 0 {
		o.UploadIdle = 5 * time.Minute
	}
	if o.Stores == nil {
		o.Stores, _ = store.NewSet("")
	}
	if o.ImportMethods == nil {
		o.ImportMethods = []string{images.ImportDirect, images.ImportDownload, images.ImportCopy, images.ImportRegion}
	}
	if o.Fetch == nil {
		o.Fetch = fetch.New(fetch.Options{Rules: fetch.Defaults()})
	}
	if o.TaskTTL <= 0 {
		o.TaskTTL = 48 * time.Hour
	}
	for _, n := range []struct {
		v   *int
		def int
	}{{&o.DefaultLimit, 25}, {&o.MaxLimit, 1000}, {&o.MaxProperties, 128}, {&o.MaxTags, 128}, {&o.MaxMembers, 128}} {
		if *n.v == 0 {
			*n.v = n.def
		}
	}
}
