package agent

import (
	"context"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

// keepObjects adds the duty for expiry, and makes a new server wait for its objects before it gets a vote.
func (a *agent) keepObjects(cfg *cluster.Config) {
	cfg.ObjectCopies = func() structs.ImageCopies {
		if store := a.objects.Load(); store != nil {
			return store.Status()
		}
		return structs.ImagesCopying
	}
	cfg.Duties = append(cfg.Duties, backgroundDuty("object-expiry", func(ctx context.Context, l cluster.Lead) {
		s3.RunExpiry(ctx, l)
	}))
}

// openObjects opens the store of objects. A server keeps its copies even if it does not serve the S3 API.
func (a *agent) openObjects(dataDir string) error {
	o, dir := &a.config.Server.S3, filepath.Join(dataDir, "objects")
	store, err := objectstore.New(objectstore.Config{ID: a.server.ID(), Dir: dir, Peers: a.server.AllPeers,
		Pool: a.pool, Copies: o.Copies, Reserve: int64(o.ReserveMiB) << 20, Verify: o.VerifyInterval,
		Logger: a.logger.Named("objects")}, a.server)
	if err != nil {
		return err
	}
	store.Register(a.rpc)
	a.objects.Store(store)
	return nil
}

// objectService returns the object storage, or nil if it is off.
func (a *agent) objectService() *s3.Service {
	if !a.config.Server.ServesS3() {
		return nil
	}
	return s3.New(a.server, a.objects.Load(), s3.Options{Limits: a.config.Server.S3.Limits()})
}
