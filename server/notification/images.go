package notification

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
)

// imageCachingChanged reports the image caching of an aggregate: its start, each finished host, and
// its end.
func imageCachingChanged(c *translation, e *event.Event) {
	caching, ok := e.Entity.(*instances.ImageCaching)
	if !ok || e.Deleted { // the end was reported with the last write before the deletion
		return
	}
	const action = "aggregate.cache_images"
	before, _ := e.Before.(*instances.ImageCaching)
	if before == nil {
		c.emit(draft{event: action + ".start", publisher: publisher(binaryAPI, ""),
			payload: c.aggregatePayload(&caching.Aggregate), when: caching.CreatedAt})
		return
	}
	for i := len(before.Done); i < len(caching.Done); i++ {
		done := caching.Done[i]
		c.emit(draft{event: action + ".progress", publisher: publisher(binaryConductor, ""), when: caching.UpdatedAt,
			subject: string(done.HostID),
			payload: object("AggregateCachePayload", "1.0", map[string]any{
				"id": int64(caching.Aggregate.ID), "uuid": caching.Aggregate.UUID, "name": caching.Aggregate.Name,
				"host": c.hostName(done.HostID), "total": len(caching.Aggregate.Hosts), "index": i + 1,
				"images_cached": stringList(done.Cached), "images_failed": stringList(done.Failed)})})
	}
	if caching.Ended() {
		c.emit(draft{event: action + ".end", publisher: publisher(binaryAPI, ""),
			payload: c.aggregatePayload(&caching.Aggregate), when: caching.UpdatedAt})
	}
}
