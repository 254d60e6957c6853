package agent

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/glance"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/image/fetch"
	"github.com/kilonova-cloud/kilonova/server/image/importer"
	"github.com/kilonova-cloud/kilonova/server/image/store"
	"github.com/kilonova-cloud/kilonova/server/image/store/s3"
)

// imageOptions returns the options of the Image service.
func imageOptions(conf *config.Image, external *glance.Client, objects importer.Objects, regions image.Regions,
	logger hclog.Logger) (image.Options, error) {
	var others []store.Store
	if external != nil {
		others = append(others, external)
	}
	for _, b := range conf.S3 {
		st, err := s3.New(s3.Options{ID: b.Name, Description: b.Description, Endpoint: b.Endpoint, Bucket: b.Bucket,
			Region: b.Region, AccessKey: b.AccessKey, SecretKey: b.SecretKey,
			PathStyle: b.PathStyle, Prefix: b.Prefix})
		if err != nil {
			return image.Options{}, err
		}
		others = append(others, st)
	}
	stores, err := store.NewSet(conf.DefaultStore, others...)
	if err != nil {
		return image.Options{}, err
	}
	o := image.Options{Logger: logger, Limits: conf.Limits(), Stores: stores, ImportMethods: conf.ImportMethods,
		TaskTTL: conf.TaskTTL, Objects: objects, Regions: regions,
		Fetch: fetch.New(fetch.Options{Rules: conf.WebDownload.Rules()})}
	o.Imports = image.NewImports(o)
	return o, nil
}

// putBackup implements cluster.Config.BackupSink.
func (a *agent) putBackup(ctx context.Context, sums nomadlike.BlobSums) ([]string, error) {
	return a.images.Stores.PutBackup(ctx, a.server, sums)
}

// currentState returns the server's state. The clients of external services are made before the server.
func (a *agent) currentState() state.Reader { return a.server.Stale() }

// useGlance uses the images of an external Image service, if the configuration names one.
func (a *agent) useGlance(cfg *cluster.Config) (err error) {
	g := &a.config.Server.Image
	if g.Endpoint == "" {
		return nil
	}
	if a.glance, err = g.Client(a.currentState, a.logger.Named("glance")); err != nil {
		return err
	}
	cfg.ImageSink = a.glance.Receive
	cfg.CheckImage = a.glance.CheckImage
	cfg.Duties = append(cfg.Duties, backgroundDuty("external-images", func(ctx context.Context, l cluster.Lead) {
		a.glance.NewKeeper().Run(ctx, l)
	}))
	return nil
}
