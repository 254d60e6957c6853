package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
)

// DrainOptions describe a drain. The zero value has the defaults.
type DrainOptions struct {
	Reason    string `json:"reason,omitempty"`     // for disabling the hosts
	NoRestart bool   `json:"no_restart,omitempty"` // running guests that cannot move live stay
	Volumes   bool   `json:"volumes,omitempty"`    // volumes move too, if their only copy is on the host
	Parallel  int    `json:"parallel,omitempty"`   // moves that leave each host at a time; 0 is 2
	// Deadline is the duration after which cold moves do not wait for jobs. "" is "1h", and "0s" is never.
	Deadline string `json:"deadline,omitempty"`
}

// Drain is the last drain of a host.
type Drain struct {
	HostID string `json:"host_id"`
	Host   string `json:"host"`
	// Status is running or cancelling, and in the end complete, incomplete or cancelled.
	Status       string      `json:"status"`
	Reason       string      `json:"reason"` // why it is incomplete or cancelled
	NoRestart    bool        `json:"no_restart"`
	MovesVolumes bool        `json:"moves_volumes"`
	Parallel     int         `json:"parallel"`
	Deadline     Time        `json:"deadline"` // zero for never
	StartedAt    Time        `json:"started_at"`
	EndedAt      Time        `json:"ended_at"`
	Instances    []DrainItem `json:"instances"` // in the order of their last changes
	Volumes      []DrainItem `json:"volumes"`   // those whose only copy was on the host
}

// Ended reports whether the drain has its last status.
func (d *Drain) Ended() bool { return d.Status != "running" && d.Status != "cancelling" }

// DrainItem is an instance or a volume in a drain.
type DrainItem struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	State     string `json:"state"`    // pending, waiting, moving, done or stays
	Reason    string `json:"reason"`   // why it waits or stays
	Host      string `json:"host"`     // that it is on
	Moved     string `json:"moved"`    // live or cold, after the drain has moved it
	NotLive   string `json:"not_live"` // why its running guest cannot move live
	Job       string `json:"job"`      // whose budget its cold move needs
	CopyGiB   int64  `json:"copy_gib"` // at most
}

// DrainPlan has drains as they would end.
type DrainPlan struct {
	Index    uint64  `json:"index"` // of the state that was examined
	Complete bool    `json:"complete"`
	Drains   []Drain `json:"drains"`
	Partial  bool    `json:"partial"` // the time ran out
}

func drainPath(host string) string { return "/v1/hosts/" + url.PathEscape(host) + "/drain" }

// DrainHosts disables hosts by their ids or names, and has the cluster move their instances away. It returns
// the drain of the first one at once. A running drain takes the new options. For administrators.
func (c *Client) DrainHosts(ctx context.Context, hosts []string, o DrainOptions) (drain Drain, err error) {
	if len(hosts) == 0 {
		return drain, errors.New("no host to drain (want at least one)")
	}
	err = c.put(ctx, drainPath(hosts[0]), struct {
		DrainOptions
		OtherHosts []string `json:"other_hosts,omitempty"`
	}{o, hosts[1:]}, &drain)
	return drain, err
}

// Drain returns the last drain of a host. It fails with 404 if there has been none.
func (c *Client) Drain(ctx context.Context, host string) (drain Drain, err error) {
	err = c.get(ctx, drainPath(host), nil, &drain)
	return drain, err
}

// CancelDrain makes the drain of a host end after its present moves. The host stays disabled.
func (c *Client) CancelDrain(ctx context.Context, host string) (drain Drain, err error) {
	response, err := c.do(ctx, http.MethodDelete, drainPath(host), nil, nil)
	if err == nil {
		err = decode(response, &drain)
	}
	return drain, err
}

// PlanDrain simulates DrainHosts. It fails with 429 while the server runs two other simulations.
func (c *Client) PlanDrain(ctx context.Context, hosts []string, o DrainOptions) (plan DrainPlan, err error) {
	err = c.put(ctx, "/v1/drain/plan", struct {
		DrainOptions
		Hosts []string `json:"hosts"`
	}{o, hosts}, &plan)
	return plan, err
}
