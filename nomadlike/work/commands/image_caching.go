package commands

import (
	"iter"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// StepCacheImages has the hosts fetch the images and reports each host with ImageCachingReport.
// Hosts that are done are left out when it is done again.
const StepCacheImages steps.Name = "cache-images"

// ImageCachingTask is the work that an ImageCaching asks for.
var ImageCachingTask = tasks.Register(tasks.Kind{
	Name: "image-caching",
	Table: steps.Table{Steps: []steps.Step{{Name: StepCacheImages, On: steps.OnServer, Deadline: 24 * time.Hour,
		Retries: 9, Backoff: 5 * time.Second}}},
	Open: func(r state.Reader) iter.Seq2[string, structs.ServerID] {
		return func(yield func(string, structs.ServerID) bool) {
			for c := range instances.ImageCachings(r) {
				if !yield(c.ID, "") {
					return
				}
			}
		}
	},
	Wants: func(r state.Reader, id string) bool { return instances.GetImageCaching(r, id) != nil },
	Ended: endImageCaching,
})

// endImageCaching ends a caching that no server brought to its end. The images count as failed on
// the hosts that are left; a build there fetches what it needs.
func endImageCaching(tx *state.Txn, t *tasks.Task, now structs.Time) {
	c := instances.GetImageCaching(tx, t.Subject)
	if c == nil {
		return
	}
	var left []instances.ImageCachingHost
	for _, id := range c.Aggregate.Hosts {
		if !c.IsDone(id) {
			left = append(left, instances.ImageCachingHost{HostID: id, Failed: c.Images})
		}
	}
	reportImageCaching(tx, c, left, now)
}

// ImageCachingBegin has the hosts of an aggregate cache images.
var ImageCachingBegin = fsm.Register(37, "image-caching-begin",
	func(tx *state.Txn, r *instances.ImageCachingBeginRequest) (fsm.None, error) {
		if r.ID == "" {
			return fsm.None{}, structs.Errorf(structs.KindInternal, "image-caching-begin needs an id")
		}
		a := instances.GetAggregate(tx, r.AggregateID)
		switch {
		case a == nil:
			return fsm.None{}, instances.AggregateNotFound(r.AggregateID)
		case instances.GetImageCaching(tx,
			r.ID) != nil: // proposed again by someone who did not learn that it was applied
			return fsm.None{}, nil
		}
		instances.PutImageCaching(tx, &instances.ImageCaching{ID: r.ID, Aggregate: *a.Copy(), Images: r.Images,
			CreatedAt: r.Now})
		return fsm.None{}, nil
	})

// ImageCachingReport tells of hosts that have cached images or could not.
var ImageCachingReport = fsm.Register(38, "image-caching-report",
	func(tx *state.Txn, r *instances.ImageCachingReportRequest) (fsm.None, error) {
		if c := instances.GetImageCaching(tx, r.ID); c != nil {
			reportImageCaching(tx, c, r.Done, r.Now)
		}
		return fsm.None{}, nil
	})

// reportImageCaching adds hosts that are done. The last one removes the record, after a write that
// tells subscribers of the end.
func reportImageCaching(tx *state.Txn, old *instances.ImageCaching, done []instances.ImageCachingHost,
	now structs.Time) {
	c := *old
	c.Done, c.UpdatedAt = append([]instances.ImageCachingHost(nil), old.Done...), now
	for _, h := range done {
		if c.Aggregate.Has(h.HostID) && !c.IsDone(h.HostID) {
			c.Done = append(c.Done, h)
		}
	}
	ended := c.Ended()
	if ended || len(c.Done) > len(old.Done) {
		instances.PutImageCaching(tx, &c)
	}
	if ended {
		instances.DeleteImageCaching(tx, c.ID)
	}
}
