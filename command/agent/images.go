package agent

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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

// externalPeriod is how often the leader checks for external images to delete.
const externalPeriod = 5 * time.Second

// useGlance uses the images of an external Image service, if the configuration names one.
func (a *agent) useGlance(cfg *cluster.Config) (err error) {
	g := &a.config.Server.Image
	if g.Endpoint == "" {
		return nil
	}
	if a.glance, err = g.Client(a.logger.Named("glance")); err != nil {
		return err
	}
	cfg.ImageSink = a.glance.Receive
	cfg.Duties = append(cfg.Duties, backgroundDuty("external-images", a.keepExternal))
	return nil
}

func (a *agent) keepExternal(ctx context.Context, l cluster.Lead) {
	k := a.glance.NewKeeper()
	duty.Loop{Every: externalPeriod}.Run(ctx, func(*duty.Round) error { return k.Round(ctx, l.Stale(), l) })
}

// recoverPeriod is how often the agent checks for uploads whose server crashed.
const recoverPeriod = time.Minute

// recoverUploads resets images with an abandoned upload to queued, so that clients can upload
// again: uploads through this server before it restarted, and on the leader those through servers
// that are no longer peers.
func (a *agent) recoverUploads(ctx context.Context) {
	duty.Loop{Every: recoverPeriod}.Run(ctx, func(*duty.Round) error {
		ids, err := image.Recover(ctx, a.server)
		if err == nil && a.server.Cluster().IsLeader {
			lost, lerr := image.RecoverLost(ctx, a.server)
			ids, err = append(ids, lost...), lerr
		}
		for _, id := range ids {
			a.logger.Info("upload abandoned, image reset to queued", "image", id)
		}
		if structs.IsKind(err, structs.KindUnavailable) { // the server's health shows that
			return nil
		}
		return err
	})
}
