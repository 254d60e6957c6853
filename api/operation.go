package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
)

// Operation is a requested change to an instance.
type Operation struct {
	ID         string       `json:"id"`
	InstanceID string       `json:"instance_id"`
	ProjectID  string       `json:"project_id"`
	UserID     string       `json:"user_id"`
	RequestID  string       `json:"request_id"`
	Kind       string       `json:"kind"`
	Status     string       `json:"status"` // running, undoing, succeeded, failed, cancelled
	Step       string       `json:"step"`
	Attempt    int          `json:"attempt"`
	StartedAt  Time         `json:"started_at"`
	Deadline   Time         `json:"deadline"`
	HostID     string       `json:"host_id"`
	History    []StepRecord `json:"history"`
	VIFEvents  []VIFEvent   `json:"vif_events"`
	Error      string       `json:"error"`
	ErrorKind  string       `json:"error_kind"`
	CreatedAt  Time         `json:"created_at"`
	UpdatedAt  Time         `json:"updated_at"`
	FinishedAt Time         `json:"finished_at"`

	CreateIndex uint64 `json:"create_index"`
	ModifyIndex uint64 `json:"modify_index"`
}

// Final reports whether the operation has ended.
func (o *Operation) Final() bool {
	return o.Status == "succeeded" || o.Status == "failed" || o.Status == "cancelled"
}

// StepRecord is a finished attempt at a step.
type StepRecord struct {
	Step       string `json:"step"`
	Attempt    int    `json:"attempt"`
	Undo       bool   `json:"undo"`
	HostID     string `json:"host_id"`
	StartedAt  Time   `json:"started_at"`
	FinishedAt Time   `json:"finished_at"`
	Error      string `json:"error"`
}

// VIFEvent is a change of a network interface during an operation.
type VIFEvent struct {
	PortID string `json:"port_id"`
	Event  string `json:"event"` // plugged, failed, unplugged
	HostID string `json:"host_id"`
	At     Time   `json:"at"`
	Error  string `json:"error"` // reason of a failure
}

// OperationFilter selects operations. The zero value selects all of the token's project.
type OperationFilter struct {
	InstanceID  string // "" selects all instances
	Active      bool   // select only running operations
	Failed      bool   // select only failed operations
	Kind        string // for example "create"
	Host        string // name or id of a host that has or had a part in them; for administrators
	Limit       int    // maximum number of operations; 0 returns all
	AllProjects bool   // for administrators
}

// Operations returns the operations that match the filter, newest first.
func (c *Client) Operations(ctx context.Context, f OperationFilter) ([]Operation, error) {
	query := url.Values{}
	for key, value := range map[string]string{"instance": f.InstanceID, "kind": f.Kind, "host": f.Host} {
		if value != "" {
			query.Set(key, value)
		}
	}
	if f.Limit > 0 {
		query.Set("limit", strconv.Itoa(f.Limit))
	}
	if f.Failed {
		query.Set("failed", "true")
	}
	if f.Active {
		query.Set("active", "true")
	}
	if f.AllProjects {
		query.Set("all_projects", "true")
	}
	return list[Operation](ctx, c, "/v1/operations", query, "operations")
}

// Operation returns an operation by its id.
func (c *Client) Operation(ctx context.Context, id string) (operation Operation, err error) {
	return operation, c.get(ctx, "/v1/operations/"+url.PathEscape(id), nil, &operation)
}

// CancelOperation fails the present step of an operation, and returns before the operation is undone.
// It fails with 409 at steps where that is not safe. For administrators.
func (c *Client) CancelOperation(ctx context.Context, id string) error {
	response, err := c.do(ctx, http.MethodPut, "/v1/operations/"+url.PathEscape(id)+"/cancel", nil, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
