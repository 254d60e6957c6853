package native

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/notification"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// eventLine is one line of the stream. It has the changes that the caller may see of one commit, or with
// ?every of several. A line without an index is a heartbeat.
type eventLine struct {
	// Bookmark, in a heartbeat, is an index from which a new stream continues this one.
	Bookmark uint64       `json:"bookmark,omitempty"`
	Index    uint64       `json:"index,omitempty"`
	Events   []eventView  `json:"events,omitempty"`
	Error    *streamError `json:"error,omitempty"`
}

// streamError is in the last line of a stream that the server ends.
type streamError struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
}

type eventView struct {
	Table   string `json:"table"`
	Deleted bool   `json:"deleted"`
	Entity  any    `json:"entity"` // by the table: an Instance, Operation, Host, Job, ...
}

type claimView struct {
	InstanceID string        `json:"instance_id"`
	HostID     string        `json:"host_id"`
	ProjectID  string        `json:"project_id"`
	Resources  api.Resources `json:"resources"`
	Generation uint64        `json:"generation"`
}

type evaluationView struct {
	ID          string           `json:"id"`
	InstanceID  string           `json:"instance_id"`
	OperationID string           `json:"operation_id"`
	Status      string           `json:"status"`
	Attempt     int              `json:"attempt"`
	Explanation *api.Explanation `json:"explanation"`
}

// streamed has a function for each table in the stream, but resourceTables. It returns the view of an entity
// for the caller, or nil if the caller may not see it. This is an allow list: tables with secrets,
// such as keys, and tables that are added in future are not streamed by default.
var streamed = map[string]func(entity any, c *policy.Caller, all bool) any{
	"instances": func(v any, c *policy.Caller, all bool) any {
		if i, ok := v.(*instances.Instance); ok && (all || i.ProjectID == c.ProjectID) {
			return viewInstance(i, c.IsAdmin())
		}
		return nil
	},
	"operations": func(v any, c *policy.Caller, all bool) any {
		if o, ok := v.(*instances.Operation); ok && (all || o.ProjectID == c.ProjectID) {
			return viewOperation(o, c.IsAdmin())
		}
		return nil
	},
	"backups":         streamBackup,
	"backup_policies": streamBackupPolicy,
	"volumes": func(v any, c *policy.Caller, all bool) any {
		if x, ok := v.(*volumes.Volume); ok && (all || x.ProjectID == c.ProjectID) {
			return viewVolume(x)
		}
		return nil
	},
	"jobs": func(v any, c *policy.Caller, all bool) any {
		if j, ok := v.(*jobs.Job); ok && (all || j.ProjectID == c.ProjectID) {
			return viewJob(j)
		}
		return nil
	},
	"job_slots": func(v any, c *policy.Caller, all bool) any {
		if s, ok := v.(*jobs.Slot); ok && (all || s.ProjectID == c.ProjectID) {
			return viewSlot(s)
		}
		return nil
	},
	"job_deployments": func(v any, c *policy.Caller, all bool) any {
		if d, ok := v.(*jobs.Deployment); ok && (all || d.ProjectID == c.ProjectID) {
			return viewDeployment(d)
		}
		return nil
	},
	"job_runs": func(v any, c *policy.Caller, all bool) any {
		if r, ok := v.(*jobs.Run); ok && (all || r.ProjectID == c.ProjectID) {
			return viewRun(r)
		}
		return nil
	},
	"hosts": func(v any, c *policy.Caller, _ bool) any {
		if h, ok := v.(*instances.Host); ok && c.IsAdmin() {
			return viewHost(h)
		}
		return nil
	},
	"drains": viewDrainRow,
	"claims": func(v any, c *policy.Caller, all bool) any {
		if x, ok := v.(*instances.Claim); ok && c.IsAdmin() && (all || x.ProjectID == c.ProjectID) {
			return claimView{string(x.InstanceID), string(x.HostID), string(x.ProjectID), resources(x.Resources),
				x.Generation}
		}
		return nil
	},
	"evaluations": func(v any, c *policy.Caller, all bool) any {
		if e, ok := v.(*instances.Evaluation); ok && c.IsAdmin() && all {
			return evaluationView{string(e.ID), string(e.InstanceID), string(e.OperationID), string(e.Status),
				e.Attempt, viewExplanation(e.Result, true)}
		}
		return nil
	},
}

// notificationsTable is the name under which the stream has Nova's versioned notifications. They
// are derived from changes of the state's tables, and sent only if the request names this table.
const notificationsTable = "notifications"

// requestedTables parses ?table=a&table=b or ?table=a,b. The default is all tables of the state.
func requestedTables(r *httpapi.Request) (map[string]bool, error) {
	tables := append(slices.Sorted(maps.Keys(streamed)), resourceTables...)
	known := append(slices.Clone(tables), notificationsTable)
	out := map[string]bool{}
	for _, v := range r.Query()["table"] {
		for name := range strings.SplitSeq(v, ",") {
			if !slices.Contains(known, name) {
				return nil, httpapi.BadRequest("invalid table %q (want one of %s)", name, strings.Join(known, ", "))
			}
			out[name] = true
		}
	}
	if len(out) == 0 {
		for _, name := range tables {
			out[name] = true
		}
	}
	return out, nil
}

// maxEvery keeps the pauses of a stream well within the history of events.
const maxEvery = 10 * time.Second

// requestedPause parses ?every; 0 is a line for each commit.
func requestedPause(r *httpapi.Request) (time.Duration, error) {
	if !r.Query().Has("every") {
		return 0, nil
	}
	text := r.Query().Get("every")
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxEvery {
		return 0, httpapi.BadRequest("invalid every %q (want a duration up to %s, for example 250ms)", text, maxEvery)
	}
	return d, nil
}

// stream writes the changes after ?index, by default those from now on, as lines of JSON. It ends
// when the client disconnects, when the token becomes invalid, when the server is cut off, or when
// the client reads so slowly that changes were dropped. In the last case the client must list the records
// again and continue from the list's index.
func (s *service) stream(r *httpapi.Request) (any, error) {
	tables, err := requestedTables(r)
	if err != nil {
		return nil, err
	}
	every, err := requestedPause(r)
	if err != nil {
		return nil, err
	}
	all, index := false, r.Core.Stale().Index()
	if flag(r, "all_projects") {
		if err := r.Authorize(ruleAllProjects, r.Caller.Own()); err != nil {
			return nil, err
		}
		all = true
	}
	if q := r.Query(); q.Has("index") {
		if index, err = strconv.ParseUint(q.Get("index"), 10, 64); err != nil {
			return nil, httpapi.BadRequest("invalid index %q (want a log index, for example from X-Kilonova-Index)",
				q.Get("index"))
		}
	}
	f := &feed{caller: &r.Caller, network: s.network, tables: tables, all: all, rows: r.Query().Has("view")}
	f.merge = f.rows || every > 0
	sub, whole := r.Core.Events().Subscribe(index, f.wants()...)
	if !whole {
		return nil, httpapi.Conflict("changes after index %d are no longer available; list the records, then stream "+
			"from the X-Kilonova-Index of the list", index)
	}
	w := &lineWriter{r: r, rc: http.NewResponseController(r.Writer)}
	r.Writer.Header().Set("Content-Type", "application/json")
	r.Writer.Header().Set("X-Kilonova-Index", strconv.FormatUint(index, 10))
	r.Writer.WriteHeader(http.StatusOK)
	if w.line(eventLine{Bookmark: index}) != nil { // a heartbeat at once shows that the stream is open
		return httpapi.Written, nil
	}
	s.run(r, sub, w, every, func(events []event.Event) []eventView {
		views := f.views(r.Core.Stale(), events)
		if tables[notificationsTable] {
			for _, commit := range notification.Commits(events) {
				views = append(views, s.notificationViews(r, commit, all)...)
			}
		}
		return views
	})
	return httpapi.Written, nil
}

// notificationViews returns the notifications for a commit. Users get those of their project,
// without the names of hosts. Administrators also get those that belong to no project, and with all
// those of every project.
func (s *service) notificationViews(r *httpapi.Request, commit []event.Event, all bool) (views []eventView) {
	for _, n := range notification.Translate(s.opts.Notifications, r.Core.Stale(), commit) {
		admin := r.Caller.IsAdmin()
		unowned := n.ProjectID == "" && n.UserID == ""
		if !all && !(admin && unowned) && !n.BelongsTo(r.Token.ProjectID, r.Token.UserID) {
			continue
		}
		if !admin {
			n = n.ForUser()
		}
		views = append(views, eventView{Table: notificationsTable, Entity: n})
	}
	return views
}

// run writes a line for each commit of which views returns changes, until the stream ends. If every
// is not 0, lines are at least that far apart, and each has all commits since the one before.
func (s *service) run(r *httpapi.Request, sub *event.Subscription, w *lineWriter, every time.Duration,
	views func([]event.Event) []eventView) {
	var due time.Time // of the next line with events
	for written := time.Now(); ; {
		ctx, cancel := context.WithDeadline(r.Context(), written.Add(s.opts.Heartbeat))
		events, whole, err := sub.Next(ctx)
		cancel()
		if every > 0 && len(events) > 0 {
			events, whole = gather(r, sub, events, due)
		}
		if r.Context().Err() != nil {
			return
		}
		if !s.tokenValid(r) {
			_ = w.line(eventLine{Error: &streamError{
				structs.KindUnauthorized.String(), "the token has expired or was revoked"}})
			return
		}
		switch {
		case errors.Is(err, context.DeadlineExceeded):
		case err != nil:
			return
		case !whole:
			_ = w.line(eventLine{Error: &streamError{structs.KindConflict.String(),
				"changes were dropped because the client reads too slowly or the state was restored; " +
					"list the records again"}})
			return
		}
		lines := notification.Commits(events)
		if every > 0 && len(events) > 0 {
			lines = [][]event.Event{events}
		}
		for _, of := range lines {
			if v := views(of); len(v) > 0 {
				if written = time.Now(); w.line(eventLine{Index: of[len(of)-1].Index, Events: v}) != nil {
					return
				}
				due = written.Add(every)
			}
		}
		if time.Since(written) >= s.opts.Heartbeat { // also while only others' changes come
			if !heartbeat(r, sub, w) {
				return
			}
			written = time.Now()
		}
	}
}

// gather waits until due, and appends the events up to then. It returns false if some were dropped.
func gather(r *httpapi.Request, sub *event.Subscription, events []event.Event, due time.Time) ([]event.Event, bool) {
	ended, cancel := context.WithDeadline(r.Context(), due)
	defer cancel()
	<-ended.Done()
	for newest := r.Core.Events().Newest(); sub.Bookmark() < newest; {
		more, whole, _ := sub.Next(ended)
		if len(more) == 0 {
			return events, whole
		}
		events = append(events, more...)
	}
	return events, true
}

// heartbeat sends a bookmark, and reports whether the stream goes on. A server that cannot
// follow the leader ends the stream instead: a bookmark would say that nothing has changed.
func heartbeat(r *httpapi.Request, sub *event.Subscription, w *lineWriter) bool {
	if _, err := r.Core.Read(r.Context()); err != nil {
		_ = w.line(eventLine{Error: &streamError{structs.KindUnavailable.String(),
			"this server cannot follow the leader; continue on another one from the last index or bookmark"}})
		return false
	}
	return w.line(eventLine{Bookmark: sub.Bookmark()}) == nil
}

// tokenValid reports whether the stream's token is still valid and has the same roles as at the
// beginning of the stream.
func (s *service) tokenValid(r *httpapi.Request) bool {
	if r.Token.ExpiresAt <= structs.TimeOf(time.Now()) {
		return false
	}
	if s.opts.Auth == nil {
		return true
	}
	t, err := s.opts.Auth.Verify(r.Header.Get("X-Auth-Token"))
	return err == nil && slices.Equal(t.Roles, r.Token.Roles)
}

// lineWriter writes lines of JSON without buffering. A write fails if the client does not receive
// it within writeTimeout.
type lineWriter struct {
	r  *httpapi.Request
	rc *http.ResponseController
}

func (w *lineWriter) line(l eventLine) error {
	b, err := json.Marshal(l)
	if err != nil {
		return err
	}
	_ = w.rc.SetWriteDeadline(time.Now().Add(writeTimeout)) // test recorders do not support deadlines
	if _, err := w.r.Writer.Write(append(b, '\n')); err != nil {
		return err
	}
	return w.rc.Flush()
}
