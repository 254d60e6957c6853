package instances

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImageCaching is that an aggregate's hosts cache images, while it is being done. With its end the
// record goes.
type ImageCaching struct {
	structs.Meta
	ID        string             `codec:"id"`
	Aggregate Aggregate          `codec:"a"` // as it was when it was asked for
	Images    []structs.ImageID  `codec:"img"`
	Done      []ImageCachingHost `codec:"d,omitempty"` // the hosts that are done, in their order
	CreatedAt structs.Time       `codec:"created"`
	UpdatedAt structs.Time       `codec:"updated,omitempty"`
}

// ImageCachingHost is what became of the images on one host.
type ImageCachingHost struct {
	HostID structs.HostID    `codec:"h"`
	Cached []structs.ImageID `codec:"c,omitempty"`
	Failed []structs.ImageID `codec:"f,omitempty"`
}

// IsDone reports whether the host is done.
func (c *ImageCaching) IsDone(id structs.HostID) bool {
	return slices.ContainsFunc(c.Done, func(h ImageCachingHost) bool { return h.HostID == id })
}

// Ended reports whether all hosts are done.
func (c *ImageCaching) Ended() bool { return len(c.Done) >= len(c.Aggregate.Hosts) }

// ImageCachingBeginRequest has the hosts that an aggregate has now cache images. An unknown
// aggregate is KindNotFound.
type ImageCachingBeginRequest struct {
	ID          string              `codec:"id"`
	AggregateID structs.AggregateID `codec:"a"`
	Images      []structs.ImageID   `codec:"img"`
	Now         structs.Time        `codec:"now"`
}

// ImageCachingReportRequest tells of hosts that are done. When none is left the caching ends.
type ImageCachingReportRequest struct {
	ID   string             `codec:"id"`
	Done []ImageCachingHost `codec:"d,omitempty"`
	Now  structs.Time       `codec:"now"`
}

var imageCachingTable = state.NewTable("image_cachings", func(v *ImageCaching) []string { return []string{v.ID} })

// GetImageCaching returns one that is being done, or nil.
func GetImageCaching(r state.Reader, id string) *ImageCaching { return imageCachingTable.Get(r, id) }

// ImageCachings iterates over all that are being done, by id.
func ImageCachings(r state.Reader) iter.Seq[*ImageCaching] { return imageCachingTable.All(r) }

// PutImageCaching writes one.
func PutImageCaching(t *state.Txn, v *ImageCaching) { imageCachingTable.Put(t, v) }

// DeleteImageCaching removes one; an unknown one is no error.
func DeleteImageCaching(t *state.Txn, id string) { imageCachingTable.Delete(t, id) }
