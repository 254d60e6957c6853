package image

import (
	"cmp"
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Tasks returns the tasks of an image that the caller may know of. As in Glance, a project sees
// only its own tasks, because the URL of an import can contain a password.
func (s *Service) Tasks(ctx context.Context, caller policy.Caller, id structs.ImageID) ([]*images.ImageTask, error) {
	rd, i, err := s.find(ctx, caller, RuleShow, id, noImage(id))
	if err != nil {
		return nil, err
	}
	var tasks []*images.ImageTask
	at := structs.TimeOf(time.Now())
	for t := range images.ImageTasksOf(rd, i.ID) {
		if !expired(t, at) && (caller.IsAdmin() || t.ProjectID == "" || caller.ProjectID == t.ProjectID) {
			tasks = append(tasks, t)
		}
	}
	return tasks, nil
}

// expired reports whether the record of a task is about to be removed. Clients no longer see it.
func expired(t *images.ImageTask, at structs.Time) bool {
	return t.Status.Ended() && t.ExpiresAt < at
}

// authorizeTasks allows the functions for the tasks of all projects.
func authorizeTasks(caller policy.Caller) error {
	if caller.Authorize(RuleTasks, caller.Own()) != nil {
		return notAuthorized(RuleTasks)
	}
	return nil
}

// Task returns a task of any project.
func (s *Service) Task(ctx context.Context, caller policy.Caller, id structs.ImageTaskID) (*images.ImageTask, error) {
	if err := authorizeTasks(caller); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	t := images.GetImageTask(rd, id)
	if t == nil || expired(t, structs.TimeOf(time.Now())) {
		return nil, noTask(id)
	}
	return t, nil
}

func noTask(id structs.ImageTaskID) error { return notFound("No task found with ID %s", id) }

// TaskQuery selects a page of the tasks of all projects.
type TaskQuery struct {
	Match   func(*images.ImageTask) bool
	Compare func(a, b *images.ImageTask) int // order; must be total
	Marker  structs.ImageTaskID              // last task of the previous page; "" is the first page
	Limit   int                              // tasks per page
}

// ListTasks returns a page of the tasks of all projects.
func (s *Service) ListTasks(ctx context.Context, caller policy.Caller, q TaskQuery) ([]*images.ImageTask, error) {
	if err := authorizeTasks(caller); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	var marker *images.ImageTask
	if q.Marker != "" {
		if marker = images.GetImageTask(rd, q.Marker); marker == nil {
			return nil, noTask(q.Marker)
		}
	}
	at := structs.TimeOf(time.Now())
	match := func(t *images.ImageTask) bool { return !expired(t, at) && q.Match(t) }
	return paging.Query[*images.ImageTask]{Match: match, Compare: q.Compare, Marker: marker, Limit: q.Limit}.
		Page(images.ImageTasks(rd)), nil
}

// CreateTask records a task of Glance's legacy import from a URL. The service does not execute such
// tasks, so the task has failed already, with a message that names the supported import. input is
// JSON.
func (s *Service) CreateTask(ctx context.Context, caller policy.Caller, url, input string) (*images.ImageTask, error) {
	if err := authorizeTasks(caller); err != nil {
		return nil, err
	}
	if s.opts.Fetch.Check(url) != nil {
		return nil, invalid("URI for legacy import task does not pass filtering: %s", cmp.Or(url, "None"))
	}
	at := structs.TimeOf(time.Now())
	t := images.ImageTask{ID: structs.ImageTaskID(nomadlike.NewUUID()), ProjectID: caller.ProjectID,
		UserID: caller.UserID, RequestID: caller.RequestID, Status: images.ImageTaskFailure, Body: input,
		Message:   "This service imports by POST /v2/images/{image_id}/import alone.",
		ServerID:  s.core.Cluster().ServerID,
		CreatedAt: at, UpdatedAt: at, ExpiresAt: at.Add(s.opts.TaskTTL), ExpireAfter: int64(s.opts.TaskTTL)}
	_, err := images.ImageTaskCreate.Propose(ctx, s.core, &images.ImageTaskCreateRequest{Task: t})
	if err != nil {
		return nil, err
	}
	return &t, nil
}
