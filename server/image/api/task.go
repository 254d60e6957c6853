package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
)

const tasksPath = "/v2/tasks"

// taskType returns the type that Glance gives a task: import for those of POST /v2/tasks, which
// have no method.
func taskType(t *images.ImageTask) string {
	if t.Method == "" {
		return "import"
	}
	return "api_image_import"
}

// taskStub returns a task as lists show it.
func taskStub(t *images.ImageTask) object {
	o := object{"id": t.ID, "type": taskType(t), "status": t.Status, "owner": t.ProjectID,
		"created_at": isoTime(t.CreatedAt), "updated_at": isoTime(t.UpdatedAt),
		"self": tasksPath + "/" + string(t.ID), "schema": "/v2/schemas/task"}
	if !t.ExpiresAt.IsZero() {
		o["expires_at"] = isoTime(t.ExpiresAt)
	}
	return o
}

// taskView returns a task with all details.
func taskView(t *images.ImageTask) object {
	o := taskStub(t)
	o["request_id"], o["user_id"] = t.RequestID, t.UserID
	o["input"], o["result"], o["message"] = taskInput(t), taskResult(t), t.Message
	if t.ImageID != "" {
		o["image_id"] = t.ImageID
	}
	return o
}

func taskInput(t *images.ImageTask) any {
	body := json.RawMessage(cmp.Or(t.Body, "{}"))
	if t.Method == "" {
		return body
	}
	return object{"image_id": t.ImageID, "import_req": body, "backend": t.Stores}
}

func taskResult(t *images.ImageTask) any {
	if t.Status != images.ImageTaskSuccess {
		return nil
	}
	return object{"image_id": t.ImageID}
}

// imageTasks answers GET /v2/images/{image_id}/tasks. Like Glance it returns the records of the
// database, which differ from those of /v2/tasks.
func (s *service) imageTasks(r *httpapi.Request) (any, error) {
	tasks, err := s.images.Tasks(r.Context(), r.Caller, imageID(r))
	if err != nil {
		return nil, err
	}
	views := make([]any, len(tasks))
	for n, t := range tasks {
		var expires any
		if !t.ExpiresAt.IsZero() {
			expires = microTime(t.ExpiresAt)
		}
		views[n] = object{"id": t.ID, "type": taskType(t), "status": t.Status, "owner": t.ProjectID,
			"image_id": t.ImageID, "request_id": t.RequestID, "user_id": t.UserID,
			"input": taskInput(t), "result": taskResult(t), "message": t.Message, "expires_at": expires,
			"created_at": microTime(t.CreatedAt), "updated_at": microTime(t.UpdatedAt),
			"deleted": false, "deleted_at": nil}
	}
	return object{"tasks": views}, nil
}

func microTime(t structs.Time) string { return t.Time().UTC().Format("2006-01-02T15:04:05.000000") }

// listTasks answers GET /v2/tasks.
func (s *service) listTasks(r *httpapi.Request) (any, error) {
	q := r.Query()
	compare, err := taskOrder(q)
	if err != nil {
		return nil, err
	}
	limit, err := s.limit(q)
	if err != nil {
		return nil, err
	}
	if status := q.Get("status"); status != "" &&
		!slices.Contains([]string{"pending", "processing", "success", "failure"}, status) {
		return nil, httpapi.BadRequest("Invalid status value: %s", status)
	}
	if typ := q.Get("type"); typ != "" && typ != "import" {
		return nil, httpapi.BadRequest("Invalid type value: %s", typ)
	}
	if m := q.Get("marker"); m != "" && !uuidText.MatchString(m) {
		return nil, httpapi.BadRequest("Invalid marker format")
	}
	found, err := s.images.ListTasks(r.Context(), r.Caller, image.TaskQuery{
		Match: func(t *images.ImageTask) bool { return taskMatches(t, q) }, Compare: compare, Limit: limit,
		Marker: structs.ImageTaskID(strings.ToLower(q.Get("marker")))})
	if err != nil {
		return nil, err
	}
	return taskPage(q, found, limit), nil
}

var uuidText = regexp.MustCompile(uuidPattern)

func taskMatches(t *images.ImageTask, q url.Values) bool {
	is := func(name, value string) bool { return q.Get(name) == "" || q.Get(name) == value }
	return is("status", string(t.Status)) && is("type", taskType(t)) && is("owner", string(t.ProjectID)) &&
		is("image_id", string(t.ImageID))
}

// taskOrder returns the order that a query asks for.
func taskOrder(q url.Values) (func(a, b *images.ImageTask) int, error) {
	keys := map[string]func(a, b *images.ImageTask) int{
		"created_at": func(a, b *images.ImageTask) int { return cmp.Compare(a.CreatedAt, b.CreatedAt) },
		"updated_at": func(a, b *images.ImageTask) int { return cmp.Compare(a.UpdatedAt, b.UpdatedAt) },
		"expires_at": func(a, b *images.ImageTask) int { return cmp.Compare(a.ExpiresAt, b.ExpiresAt) },
		"status":     func(a, b *images.ImageTask) int { return cmp.Compare(a.Status, b.Status) },
		"type":       func(a, b *images.ImageTask) int { return cmp.Compare(taskType(a), taskType(b)) },
		"id":         func(a, b *images.ImageTask) int { return cmp.Compare(a.ID, b.ID) },
	}
	dir, by := "desc", keys["created_at"]
	if q.Has("sort_dir") {
		if dir = q.Get("sort_dir"); dir != "asc" && dir != "desc" {
			return nil, httpapi.BadRequest("Invalid sort direction: %s", dir)
		}
	}
	if q.Has("sort_key") {
		if by = keys[q.Get("sort_key")]; by == nil {
			return nil, httpapi.BadRequest("Invalid sort key: %s", q.Get("sort_key"))
		}
	}
	return func(a, b *images.ImageTask) int {
		c := cmp.Or(by(a, b), keys["created_at"](a, b), cmp.Compare(a.ID, b.ID))
		if dir == "desc" {
			return -c
		}
		return c
	}, nil
}

func taskPage(q url.Values, tasks []*images.ImageTask, limit int) any {
	views := make([]any, len(tasks))
	for n, t := range tasks {
		views[n] = taskStub(t)
	}
	rest := url.Values{}
	for k, v := range q {
		if k != "marker" {
			rest[k] = v
		}
	}
	link := func() string {
		if len(rest) == 0 {
			return tasksPath
		}
		return tasksPath + "?" + rest.Encode()
	}
	body := object{"tasks": views, "first": link(), "schema": "/v2/schemas/tasks"}
	if len(tasks) > 0 && len(tasks) == limit {
		rest.Set("marker", string(tasks[len(tasks)-1].ID))
		body["next"] = link()
	}
	return body
}

// showTask answers GET /v2/tasks/{task_id}.
func (s *service) showTask(r *httpapi.Request) (any, error) {
	t, err := s.images.Task(r.Context(), r.Caller, structs.ImageTaskID(strings.ToLower(r.Vars["task_id"])))
	if err != nil {
		return nil, err
	}
	return taskView(t), nil
}

// deleteTask answers DELETE /v2/tasks/{task_id}, which Glance never permits.
func (s *service) deleteTask(r *httpapi.Request) (any, error) {
	r.Writer.Header().Set("Allow", http.MethodGet)
	return nil, httpapi.Statusf(http.StatusMethodNotAllowed,
		"This operation is currently not permitted on Glance Tasks. They are auto deleted after reaching the time "+
			"based on their expires_at property.")
}

// createTask answers POST /v2/tasks.
func (s *service) createTask(r *httpapi.Request) (any, error) {
	body, err := fields(r.Body, "Provided object does not match schema 'task': an object is expected")
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"type", "input"} {
		if body[name] == nil {
			return nil, httpapi.BadRequest("Task '%s' is required", name)
		}
	}
	var typ string
	var input map[string]any
	if json.Unmarshal(body["type"], &typ) != nil ||
		!slices.Contains([]string{"import", "api_image_import", "location_import"}, typ) {
		return nil, httpapi.BadRequest("Provided object does not match schema 'task': %s is not one of ['import', "+
			"'api_image_import', 'location_import']", body["type"])
	}
	if json.Unmarshal(body["input"], &input) != nil {
		return nil, httpapi.BadRequest("Provided object does not match schema 'task': input is no object")
	}
	if typ != "import" {
		return nil, httpapi.BadRequest("Tasks of type %s are made by the image's import, not here.", typ)
	}
	url, _ := input["import_from"].(string)
	t, err := s.images.CreateTask(r.Context(), r.Caller, url, compact(body["input"]))
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Location", tasksPath+"/"+string(t.ID))
	return taskView(t), nil
}
