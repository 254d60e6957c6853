package cluster

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/worker"
)

const (
	// cacheImageHosts is the number of hosts in an aggregate that cache images at once. It is the
	// default of Nova's [image_cache]precache_concurrency.
	cacheImageHosts = 10
	// cacheImageTimeout limits the time for fetching and converting one image on one host.
	cacheImageTimeout = 30 * time.Minute
)

// taskWorker returns the worker for the tasks that this package executes.
func (s *Server) taskWorker() *worker.Worker {
	w := worker.New(worker.Options{Logger: s.logger.Named("tasks"), Lease: s.cfg.TaskLease})
	w.Handle(commands.ImageCachingTask, map[steps.Name]worker.Func{commands.StepCacheImages: s.cacheImages})
	return w
}

// cacheImages executes commands.StepCacheImages. It does not retry a host that cannot cache an
// image, because the next build on that host fetches the image anyway.
func (s *Server) cacheImages(ctx context.Context, t *tasks.Task) error {
	r, err := s.Read(ctx)
	if err != nil {
		return err
	}
	c := instances.GetImageCaching(r, t.Subject)
	if c == nil {
		return nil // all hosts are done
	}
	if len(c.Aggregate.Hosts) == 0 {
		return s.reportCaching(ctx, c.ID)
	}
	var hosts errgroup.Group
	hosts.SetLimit(cacheImageHosts)
	for _, id := range c.Aggregate.Hosts {
		if c.IsDone(id) {
			continue
		}
		hosts.Go(func() error {
			did := s.cacheImagesOn(ctx, id, c.Images)
			if err := ctx.Err(); err != nil {
				return err // the host may have failed only because ctx ended
			}
			return s.reportCaching(ctx, c.ID, did)
		})
	}
	return hosts.Wait()
}

func (s *Server) reportCaching(ctx context.Context, id string, done ...instances.ImageCachingHost) error {
	_, err := commands.ImageCachingReport.Propose(ctx, s, &instances.ImageCachingReportRequest{
		ID: id, Done: done, Now: now()})
	return err
}

// cacheImagesOn makes a host cache the images, one after the other.
func (s *Server) cacheImagesOn(ctx context.Context, id structs.HostID,
	images []structs.ImageID) instances.ImageCachingHost {
	did := instances.ImageCachingHost{HostID: id}
	for _, image := range images {
		if ctx.Err() != nil {
			return did
		}
		if s.cacheImageOn(ctx, id, image) {
			did.Cached = append(did.Cached, image)
		} else {
			did.Failed = append(did.Failed, image)
		}
	}
	return did
}

// cacheImageOn makes a host cache an image, and reports whether it succeeded. As in Nova, it
// returns false for a host whose driver does not use image files.
func (s *Server) cacheImageOn(ctx context.Context, id structs.HostID, image structs.ImageID) bool {
	logger := s.logger.With("host_id", id, "image_id", image)
	img := images.GetImage(s.store.Snapshot(), image)
	if img == nil {
		logger.Warn("image was deleted before it was cached")
		return false
	}
	ctx, cancel := nomadlike.While(ctx, s.Stale, func(r state.Reader) bool { return images.GetImage(r, image) != nil })
	defer cancel()
	r, err := callHost[instances.CacheImageResponse](ctx, s, id, cacheImageTimeout, "Client.CacheImage",
		&instances.CacheImageRequest{HostID: id, Image: img})
	switch {
	case err != nil:
		logger.Warn("host could not cache the image", "error", err)
	case r.Unneeded:
		logger.Info("image not cached: the host's driver uses no image files")
	default:
		logger.Info("host cached the image")
	}
	return err == nil && !r.Unneeded
}
