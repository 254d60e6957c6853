package unpack

import (
	"context"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The most uploads that a server unpacks at once. Each takes a processor, and memory for its dictionary.
const (
	maxUploads    = 6
	maxPerProject = 2
)

// Uploads unpacks the uploads to one server. The zero value is ready, and safe for concurrent use.
type Uploads struct {
	mu      sync.Mutex
	running []structs.ProjectID
}

// Store is image.Service.Upload for the disk in a source. It gives the image the format of that disk.
func (u *Uploads) Store(ctx context.Context, to *image.Service, caller policy.Caller, id structs.ImageID,
	source *imagefile.Source) error {
	// An empty update authorizes the caller before any data is read.
	if _, err := to.Update(ctx, caller, id, nil); err != nil {
		return err
	}
	if err := u.admit(caller.ProjectID); err != nil {
		return err
	}
	defer u.release(caller.ProjectID)
	disk, err := imagefile.Open(ctx, source, imagefile.Options{MaxBytes: to.Options().MaxSize})
	if err != nil {
		return structs.Errorf(structs.KindInvalid, "%w", err)
	}
	defer disk.Close()
	_, err = to.Update(ctx, caller, id, []image.Change{{Op: image.Replace, Name: "disk_format", Value: disk.Format}})
	if err != nil {
		return err
	}
	err = to.Upload(ctx, caller, id, "", image.Data{Reader: disk, Size: -1})
	if disk.Err() != nil { // Upload only says that the data broke off
		return structs.Errorf(structs.KindInvalid, "%w", disk.Err())
	}
	return err
}

func (u *Uploads) admit(project structs.ProjectID) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	own := 0
	for _, other := range u.running {
		if other == project {
			own++
		}
	}
	if own >= maxPerProject || len(u.running) >= maxUploads {
		return structs.Errorf(structs.KindBusy, "A server unpacks %d uploads at once, and %d of one project. "+
			"Try again later.", maxUploads, maxPerProject)
	}
	u.running = append(u.running, project)
	return nil
}

func (u *Uploads) release(project structs.ProjectID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	i := slices.Index(u.running, project)
	u.running = slices.Delete(u.running, i, i+1)
}
