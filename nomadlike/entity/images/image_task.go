package images

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// ImageTaskStatus is how far a task has come; the words are Glance's.
type ImageTaskStatus string

// Statuses of tasks.
const (
	ImageTaskPending    ImageTaskStatus = "pending"
	ImageTaskProcessing ImageTaskStatus = "processing"
	ImageTaskSuccess    ImageTaskStatus = "success"
	ImageTaskFailure    ImageTaskStatus = "failure"
)

// Ended reports whether nothing is to be done any more.
func (s ImageTaskStatus) Ended() bool { return s == ImageTaskSuccess || s == ImageTaskFailure }

// The ways that bytes arrive by an import.
const (
	ImportDirect   = "glance-direct" // staged before
	ImportDownload = "web-download"
	ImportCopy     = "copy-image"      // from one store to others
	ImportRegion   = "glance-download" // from an image of another region
)

// ImageTask is an import as the API shows it: what was asked for, and what came of it. While it has
// not ended it asks for the work ImportTask, whose progress is a task of package tasks.
type ImageTask struct {
	structs.Meta
	ID          structs.ImageTaskID `codec:"id"`
	ImageID     structs.ImageID     `codec:"img"`
	ProjectID   structs.ProjectID   `codec:"proj"`
	UserID      structs.UserID      `codec:"user"`
	RequestID   string              `codec:"req"`
	Status      ImageTaskStatus     `codec:"st"`
	Method      string              `codec:"m"`
	URI         string              `codec:"uri,omitempty"`
	Stores      []string            `codec:"stores,omitempty"` // where the bytes are to go
	AllMust     bool                `codec:"all,omitempty"`    // a store that fails fails the import
	Body        string              `codec:"body,omitempty"`   // the request as it came, JSON
	Message     string              `codec:"msg,omitempty"`
	ServerID    structs.ServerID    `codec:"srv"` // that received the request, then the one that imports
	Attempt     int                 `codec:"try"` // number of ImageTaskClaims; writes of earlier ones are refused
	CreatedAt   structs.Time        `codec:"created"`
	UpdatedAt   structs.Time        `codec:"updated"`
	ExpiresAt   structs.Time        `codec:"expires,omitempty"` // when the record of an ended task goes
	ExpireAfter int64               `codec:"ttl"`               // nanoseconds from its end
	// Object, if set, is where a download gets the data instead of URI.
	Object *ObjectSource `codec:"obj,omitempty"`
	// Source is where ImportRegion gets the data.
	Source *RegionSource `codec:"src,omitempty"`
}

// RegionSource is data whose download another region has authorized.
type RegionSource struct {
	Region string `codec:"r"`
	SHA512 string `codec:"h"`
	Size   int64  `codec:"n"`
}

// ObjectSource is a disk in the cluster's object storage.
type ObjectSource struct {
	Access string `codec:"a"` // the access key with whose rights it is read
	Bucket string `codec:"b"`
	Key    string `codec:"k"`
	Bundle bool   `codec:"m,omitempty"` // the object is the manifest of a bundle
	Detect bool   `codec:"d,omitempty"` // the image gets the disk format that the data has
}

// StepImport brings an image's data to its stores.
const StepImport steps.Name = "import"

// ImportTask is the work that an ImageTask asks for. Its step writes the outcome of the import,
// also a failure, with ImageTaskWrite. The work fails only when no server could finish it.
var ImportTask = tasks.Register(tasks.Kind{
	Name: "image-import",
	Table: steps.Table{Steps: []steps.Step{{Name: StepImport, On: steps.OnServer, Deadline: 72 * time.Hour,
		Retries: 4, Backoff: 2 * time.Second}}},
	Open: func(r state.Reader) iter.Seq2[string, structs.ServerID] {
		return func(yield func(string, structs.ServerID) bool) {
			for t := range OpenImageTasks(r) {
				if !yield(string(t.ID), t.ServerID) {
					return
				}
			}
		}
	},
	Wants: func(r state.Reader, id string) bool {
		t := GetImageTask(r, structs.ImageTaskID(id))
		return t != nil && !t.Status.Ended()
	},
	Owner: func(r state.Reader, id string) structs.ProjectID {
		if t := GetImageTask(r, structs.ImageTaskID(id)); t != nil {
			return t.ProjectID
		}
		return ""
	},
	Ended: func(tx *state.Txn, work *tasks.Task, now structs.Time) {
		old := GetImageTask(tx, structs.ImageTaskID(work.Subject))
		if old == nil || old.Status.Ended() {
			return
		}
		if i := GetImage(tx, old.ImageID); i != nil && i.TaskID == old.ID {
			i = i.Copy()
			i.EndImport(nil)
			i.UpdatedAt = now
			PutImage(tx, i)
		}
		t := *old
		t.advance(ImageTaskFailure, fmt.Sprintf("the import was begun %d times and never came to its end: %s",
			work.Attempt, work.Error), now)
		PutImageTask(tx, &t)
	},
})

// advance writes how far the import has come. The record expires some time after the end.
func (t *ImageTask) advance(status ImageTaskStatus, message string, now structs.Time) {
	t.Status, t.Message, t.UpdatedAt = status, message, now
	if status.Ended() {
		t.ExpiresAt = now.Add(time.Duration(t.ExpireAfter))
	}
}

// StoreServers is the id of the servers' own store.
const StoreServers = "servers"

// Properties of an image that tell of its imports; no client can write them.
const (
	PropertyImporting    = "os_glance_importing_to_stores"
	PropertyFailedImport = "os_glance_failed_import"
)

// StoreIDs are the stores that hold the image's data.
func (i *Image) StoreIDs() []string {
	switch {
	case !i.HasData():
		return nil
	case len(i.Stores) == 0:
		return []string{StoreServers}
	}
	return i.Stores
}

// InStore reports whether a store holds the image's data.
func (i *Image) InStore(id string) bool { return slices.Contains(i.StoreIDs(), id) }

// Staged reports whether the image's data wait in the servers' store for an import.
func (i *Image) Staged() bool {
	return (i.Status == ImageUploading || i.Status == ImageImporting) && i.SHA512 != ""
}

// OnServers reports whether the servers' own store has to have the image's bytes.
func (i *Image) OnServers() bool { return i.InStore(StoreServers) || i.Staged() }

// SetProperty writes a property of an image whose properties nobody else holds; Copy makes one
// such.
func (i *Image) SetProperty(name, value string) {
	if i.Properties == nil {
		i.Properties = map[string]string{}
	}
	i.Properties[name] = value
}

// Requeue takes what was staged or arrived away from an image, which can then be given data again.
func (i *Image) Requeue() {
	i.Status, i.Servers, i.Stores, i.TaskID = ImageQueued, nil, nil, ""
	i.Size, i.VirtualSize, i.SHA512, i.MD5 = 0, 0, "", ""
	if _, said := i.Properties[PropertyImporting]; said {
		i.Properties = maps.Clone(i.Properties)
		i.Properties[PropertyImporting] = ""
	}
}

// SetImporting writes what users see of an import: the stores that are still to come, and those
// that failed beside the ones that failed before.
func (i *Image) SetImporting(stores, failed []string) {
	i.SetProperty(PropertyImporting, strings.Join(stores, ","))
	all := strings.FieldsFunc(i.Properties[PropertyFailedImport], func(c rune) bool { return c == ',' })
	for _, id := range failed {
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	i.SetProperty(PropertyFailedImport, strings.Join(all, ","))
}

// EndImport returns an image after a failed import. Without data it is queued again.
func (i *Image) EndImport(failed []string) {
	if !i.HasData() {
		i.Requeue()
	}
	i.TaskID = ""
	i.SetImporting(nil, failed)
}

// ImageImportRequest makes the task of an import and writes its image, which must still be as the
// proposer read it. KindNotFound and KindConflict are about the image, KindTooLarge about its
// project's limits.
type ImageImportRequest struct {
	Task    ImageTask   `codec:"t"`
	Image   Image       `codec:"i"`
	IfIndex uint64      `codec:"if"`
	Limits  ImageLimits `codec:"l,omitempty"`
}

// ImageTaskClaimRequest begins an attempt at an import, whose writes have the next number. Attempt
// is the number before. The server has the claim of the task in package tasks already.
type ImageTaskClaimRequest struct {
	ID       structs.ImageTaskID `codec:"id"`
	Attempt  int                 `codec:"try"`
	ServerID structs.ServerID    `codec:"srv"`
	Now      structs.Time        `codec:"now"`
}

// ImageTaskWriteRequest writes how far a task has come and, unless Image is nil, its image. Both
// must be as the proposer read them: the task of that attempt and not ended, the image of that
// index.
type ImageTaskWriteRequest struct {
	ID      structs.ImageTaskID `codec:"id"`
	Attempt int                 `codec:"try"`
	Status  ImageTaskStatus     `codec:"st"`
	Message string              `codec:"msg,omitempty"`
	Image   *Image              `codec:"i,omitempty"`
	IfIndex uint64              `codec:"if,omitempty"`
	Limits  ImageLimits         `codec:"l,omitempty"`
	Now     structs.Time        `codec:"now"`
}

// ImageTaskReapRequest removes tasks that have ended.
type ImageTaskReapRequest struct {
	IDs []structs.ImageTaskID `codec:"ids"`
}

// ImageTaskCreateRequest records a task that has ended already. KindConflict when there is one with
// its id.
type ImageTaskCreateRequest struct {
	Task ImageTask `codec:"t"`
}

var imageTaskTable = state.NewTable("image_tasks", func(v *ImageTask) []string { return []string{string(v.ID)} },
	state.NewIndex("image", func(v *ImageTask, keys *state.Keys) {
		keys.Add(string(v.ImageID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("open", func(v *ImageTask, keys *state.Keys) {
		if !v.Status.Ended() {
			keys.Add("1")
		}
	}))

// GetImageTask returns a task by id, or nil.
func GetImageTask(r state.Reader, id structs.ImageTaskID) *ImageTask {
	return imageTaskTable.Get(r, string(id))
}

// ImageTasks iterates over all tasks by id.
func ImageTasks(r state.Reader) iter.Seq[*ImageTask] { return imageTaskTable.All(r) }

// ImageTasksOf iterates over an image's tasks, newest first.
func ImageTasksOf(r state.Reader, id structs.ImageID) iter.Seq[*ImageTask] {
	return imageTaskTable.Scan(r, "image", string(id))
}

// OpenImageTasks iterates over the tasks that have not ended.
func OpenImageTasks(r state.Reader) iter.Seq[*ImageTask] {
	return imageTaskTable.Scan(r, "open", "1")
}

// PutImageTask writes a task.
func PutImageTask(t *state.Txn, v *ImageTask) { imageTaskTable.Put(t, v) }

// DeleteImageTask removes a task and returns it, or nil.
func DeleteImageTask(t *state.Txn, id structs.ImageTaskID) *ImageTask {
	return imageTaskTable.Delete(t, string(id))
}

// ImageImportBegin makes the task of an import.
var ImageImportBegin = fsm.RegisterOnce(59, "image-import-begin",
	func(tx *state.Txn, r *ImageImportRequest) (fsm.None, error) {
		if err := imageIsAt(tx, r.Image.ID, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		if GetImageTask(tx, r.Task.ID) != nil {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Task %s exists.", r.Task.ID)
		}
		if err := writeImported(tx, &r.Image, r.Limits); err != nil {
			return fsm.None{}, err
		}
		PutImageTask(tx, &r.Task)
		return fsm.None{}, nil
	})

// ImageTaskClaim makes a server the one that does a task.
var ImageTaskClaim = fsm.RegisterOnce(62, "image-task-claim",
	func(tx *state.Txn, r *ImageTaskClaimRequest) (*ImageTask, error) {
		old, err := openImageTask(tx, r.ID, r.Attempt)
		if err != nil {
			return nil, err
		}
		t := *old
		t.Status, t.ServerID, t.UpdatedAt = ImageTaskProcessing, r.ServerID, r.Now
		t.Attempt++
		PutImageTask(tx, &t)
		return &t, nil
	})

// ImageTaskWrite writes how far a task has come, with its image.
var ImageTaskWrite = fsm.RegisterOnce(63, "image-task-write",
	func(tx *state.Txn, r *ImageTaskWriteRequest) (fsm.None, error) {
		old, err := openImageTask(tx, r.ID, r.Attempt)
		if err != nil {
			return fsm.None{}, err
		}
		if r.Image != nil {
			if err := imageIsAt(tx, r.Image.ID, r.IfIndex); err != nil {
				return fsm.None{}, err
			}
			if err := writeImported(tx, r.Image, r.Limits); err != nil {
				return fsm.None{}, err
			}
		}
		t := *old
		t.advance(r.Status, r.Message, r.Now)
		PutImageTask(tx, &t)
		return fsm.None{}, nil
	})

// ImageTaskReap removes tasks that have ended.
var ImageTaskReap = fsm.Register(107, "image-task-reap",
	func(tx *state.Txn, r *ImageTaskReapRequest) (fsm.None, error) {
		for _, id := range r.IDs {
			if t := GetImageTask(tx, id); t != nil && t.Status.Ended() {
				DeleteImageTask(tx, id)
			}
		}
		return fsm.None{}, nil
	})

// imageIsAt refuses what was made of another version of an image.
func imageIsAt(tx *state.Txn, id structs.ImageID, index uint64) error {
	old := GetImage(tx, id)
	switch {
	case old == nil:
		return structs.Errorf(structs.KindNotFound, "No image found with ID %s", id)
	case old.ModifyIndex != index:
		return structs.Changedf("Image %s was changed by somebody else meanwhile", id)
	}
	return nil
}

func writeImported(tx *state.Txn, i *Image, limits ImageLimits) error {
	if err := WithinImageLimits(i.ProjectID, GetImageUsage(tx, i.ProjectID), limits,
		imageDeltas(GetImage(tx, i.ID), i, 0)); err != nil {
		return err
	}
	PutImage(tx, i)
	return nil
}

// openImageTask returns a task that has not ended and that is still of the attempt. KindForbidden
// tells who does it that it is no longer its.
func openImageTask(tx *state.Txn, id structs.ImageTaskID, attempt int) (*ImageTask, error) {
	t := GetImageTask(tx, id)
	if t == nil || t.Status.Ended() || t.Attempt != attempt {
		return nil, structs.Errorf(structs.KindForbidden, "Task %s is not done by this server any more.", id)
	}
	return t, nil
}

// ImageTaskCreate records a task that has ended already.
var ImageTaskCreate = fsm.RegisterOnce(108, "image-task-create",
	func(tx *state.Txn, r *ImageTaskCreateRequest) (fsm.None, error) {
		if GetImageTask(tx, r.Task.ID) != nil {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Task %s exists.", r.Task.ID)
		}
		PutImageTask(tx, &r.Task)
		return fsm.None{}, nil
	})
