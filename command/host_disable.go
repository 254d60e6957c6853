package command

import (
	"cmp"
	"context"
	"flag"
	"net/http"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		var reason string
		return &definition{
			name: "host disable", usage: "[options] ID|NAME", synopsis: "Place no new instances on a host",
			agent: true, min: 1, max: 1,
			prose: "Excludes a host from scheduling until `kilonova host enable`, also across restarts. Its " +
				"instances keep running; `kilonova host drain` moves them. For administrators.",
			flags: func(set *flag.FlagSet) { set.StringVar(&reason, "reason", "", reasonUsage) },
			run: func(ctx context.Context, s *session, args []string) error {
				h, err := s.openHost(ctx, args[0])
				if err != nil {
					return err
				}
				return h.setStatus(ctx, "disabled", cmp.Or(reason, h.host.DisabledReason))
			},
		}
	})
}

const reasonUsage = "`TEXT` that the host's status shows as the reason"

// hostSession is a run of a command that changes one host.
type hostSession struct {
	*session
	connection *connection
	compute    *gophercloud.ServiceClient
	host       *api.Host
}

// openHost logs in and finds a host.
func (s *session) openHost(ctx context.Context, asked string) (h *hostSession, err error) {
	h = &hostSession{session: s}
	if h.connection, err = s.connect(ctx); err != nil {
		return nil, err
	}
	if h.compute, err = h.connection.compute(); err != nil {
		return nil, err
	}
	h.host, err = h.connection.findHost(ctx, asked)
	return h, err
}

// setStatus makes the host's compute service, which has the host's id, "enabled" or "disabled".
func (h *hostSession) setStatus(ctx context.Context, status, reason string) error {
	body := map[string]string{"status": status}
	if reason != "" {
		body["disabled_reason"] = reason
	}
	if _, err := h.compute.Put(ctx, h.compute.ServiceURL("os-services", h.host.ID), body, nil,
		&gophercloud.RequestOpts{OkCodes: []int{http.StatusOK}}); err != nil {
		return cloud.Explain(err)
	}
	h.notef("Host %s is %s.", h.host.Name, status)
	return nil
}
