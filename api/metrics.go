package api

import (
	"context"
	"net/url"
)

// MetricsTarget is a host in the HTTP service discovery of Prometheus.
type MetricsTarget struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// MetricsTargets lists the hosts for Prometheus. For administrators.
func (c *Client) MetricsTargets(ctx context.Context) (all []MetricsTarget, err error) {
	err = c.get(ctx, "/v1/metrics/targets", nil, &all)
	return all, err
}

// ScrapeServer returns the metrics of the server in the text format of Prometheus. For administrators.
func (c *Client) ScrapeServer(ctx context.Context) ([]byte, error) {
	return c.getBytes(ctx, "/v1/metrics", nil)
}

// ScrapeHost is ScrapeServer for a host and its guests.
func (c *Client) ScrapeHost(ctx context.Context, id string) ([]byte, error) {
	return c.getBytes(ctx, "/v1/metrics/hosts/"+url.PathEscape(id), nil)
}

// History returns the cluster's gauges for each minute of the last day. For administrators.
func (c *Client) History(ctx context.Context) ([]HistoryPoint, error) {
	return list[HistoryPoint](ctx, c, "/v1/history", nil, "points")
}
