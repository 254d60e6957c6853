package api

import (
	"context"
	"net/url"
	"strconv"
)

// Usage has the means over some time, for disks and networks per second. A value that was not measured is nil.
type Usage struct {
	CPUsUsed        *float64 `json:"cpus_used"` // 1 is one busy processor
	MemoryUsedBytes *float64 `json:"memory_used_bytes"`
	DiskReadBytes   *float64 `json:"disk_read_bytes"`
	DiskWriteBytes  *float64 `json:"disk_write_bytes"`
	DiskReads       *float64 `json:"disk_reads"`
	DiskWrites      *float64 `json:"disk_writes"`
	ReceivedBytes   *float64 `json:"received_bytes"`
	SentBytes       *float64 `json:"sent_bytes"`
}

// UsageRow is the size and the last sample of an instance, a job or a host.
type UsageRow struct {
	Usage
	ID          string `json:"id"`
	Name        string `json:"name"`
	ProjectID   string `json:"project_id,omitempty"`
	Job         string `json:"job,omitempty"`  // of an instance
	Host        string `json:"host,omitempty"` // of an instance; only for administrators
	CPUs        int64  `json:"cpus"`
	MemoryBytes int64  `json:"memory_bytes"`
	StartedAt   Time   `json:"started_at"`
	// GuestsOnly is set for a host whose values are the sums over its guests.
	GuestsOnly bool `json:"guests_only,omitempty"`
}

// UsageList has instances or hosts, the busiest first.
type UsageList struct {
	Rows     []UsageRow `json:"rows"`
	Total    int        `json:"total"`    // rows without the limit
	Warnings []string   `json:"warnings"` // why values are missing
}

// UsageHistory is the usage of an instance, a job or a host over an hour, a day or a month.
type UsageHistory struct {
	Current     UsageRow `json:"current"`
	Start       Time     `json:"start"` // of the first point
	StepSeconds int      `json:"step_seconds"`
	Points      []Usage  `json:"points"`
	Warnings    []string `json:"warnings"` // why values are missing
}

// UsageOrder selects the busiest rows.
type UsageOrder struct {
	Sort  string // cpu (the default), memory, disk, iops or network
	Limit int    // 0 is the server's maximum
}

// UsageFilter selects instances. The zero value selects all of the token's project.
type UsageFilter struct {
	Job         string
	Host        string // name or id; for administrators
	ProjectID   string // for administrators
	AllProjects bool   // for administrators
}

// TopInstances returns the present usage of instances.
func (c *Client) TopInstances(ctx context.Context, f UsageFilter, o UsageOrder) (UsageList, error) {
	query := url.Values{"job": {f.Job}, "host": {f.Host}, "all_projects": {strconv.FormatBool(f.AllProjects)}}
	if f.ProjectID != "" {
		query.Set("project", f.ProjectID)
	}
	return c.top(ctx, "/v1/usage/instances", query, o)
}

// TopHosts returns the present usage of hosts. For administrators.
func (c *Client) TopHosts(ctx context.Context, o UsageOrder) (UsageList, error) {
	return c.top(ctx, "/v1/usage/hosts", url.Values{}, o)
}

func (c *Client) top(ctx context.Context, path string, query url.Values, o UsageOrder) (l UsageList, err error) {
	if o.Sort != "" {
		query.Set("sort", o.Sort)
	}
	if o.Limit != 0 {
		query.Set("limit", strconv.Itoa(o.Limit))
	}
	err = c.get(ctx, path, query, &l)
	return l, err
}

// InstanceMetrics returns the usage of an instance on its present host. span is 1h, 24h or 30d.
func (c *Client) InstanceMetrics(ctx context.Context, id, span string) (UsageHistory, error) {
	return c.usageHistory(ctx, "/v1/instances/"+url.PathEscape(id), span)
}

// JobMetrics returns the sum of InstanceMetrics over the present instances of a job.
func (c *Client) JobMetrics(ctx context.Context, name, span string) (UsageHistory, error) {
	return c.usageHistory(ctx, jobPath(name), span)
}

// HostMetrics is InstanceMetrics for a host, by its id or name. For administrators.
func (c *Client) HostMetrics(ctx context.Context, id, span string) (UsageHistory, error) {
	return c.usageHistory(ctx, "/v1/hosts/"+url.PathEscape(id), span)
}

func (c *Client) usageHistory(ctx context.Context, path, span string) (h UsageHistory, err error) {
	err = c.get(ctx, path+"/metrics", url.Values{"range": {span}}, &h)
	return h, err
}
