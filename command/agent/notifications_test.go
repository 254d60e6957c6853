package agent

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/server/notification"
)

// The agent posts signed notifications to a webhook with its URL and secret in files. The metrics
// count them, and the log has no secrets.
func TestAgentNotifies(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var got []string
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if r.Header.Get(notification.HeaderSignature) == "sha256="+notification.Sign([]byte("hunter2"), body) &&
			r.URL.Query().Get("token") == "t0ken" {
			got = append(got, r.Header.Get(notification.HeaderEvent))
		}
		if len(got) == 1 { // a failed delivery is logged
			w.WriteHeader(http.StatusBadGateway)
			got = append(got, "failed")
		}
	}))
	t.Cleanup(hook.Close)
	r := startAgent(t, `server {
		notifications {
			webhook "audit" {
				url         = "`+hook.URL+`/?token=t0ken"
				secret_file = "DIR/webhook.secret"
				events      = ["keypair.*.end"]
			}
		}
	}`)
	_, index, err := instances.KeypairCreate.ProposeIndex(t.Context(), r.server, &instances.KeypairCreateRequest{
		Keypair: instances.Keypair{UserID: "u", Name: "k", PublicKey: "p"}})
	require.NoError(t, err)
	events := func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(got, " ")
	}
	require.Eventually(t, func() bool { return events() == "keypair.import.end failed keypair.import.end" }, timeout,
		5*time.Millisecond)
	require.Eventually(t, func() bool {
		c := settings.GetNotificationCursor(r.server.Stale(), "webhook.audit")
		return c != nil && c.Index >= index // an earlier cursor is written before the delivery is counted
	}, timeout, 5*time.Millisecond)
	text := r.request("GET /v1/metrics", "", r.tokenOf("admin")).body
	require.Contains(t, text, `kilonova_notifications_delivered_total{sink="webhook.audit"} 1`)
	require.Contains(t, text, `kilonova_notifications_failures_total{sink="webhook.audit"} 1`)
	said := r.log.take()
	require.Contains(t, said, "502 Bad Gateway")
	require.NotContains(t, said, "t0ken")
	require.NotContains(t, said, "hunter2")
}

// The agent audits the usage of the last period when it starts, even without a sink. The scheduler
// can weigh the metrics that its client reports.
func TestAgentAuditsAndMeasures(t *testing.T) {
	t.Parallel()
	r := startAgent(t, `server {
		notifications {
			usage_audit_period = "hour@30"
		}
		scheduler {
			metric_weights   = { "cpu.percent" = -1 }
			metrics_required = false
		}
	}
	client {
		cpu_metrics = true
	}`)
	require.Eventually(t, func() bool {
		for a := range instances.UsageAudits(r.server.Stale()) {
			return a.End.Time().UTC().Minute() == 30 && a.End.Sub(a.Begin) == time.Hour
		}
		return false
	}, timeout, 5*time.Millisecond)
	require.Eventually(t, func() bool {
		m := r.host().Metrics
		return m != nil && m.IdleTime > 0 &&
			m.Source == "linux"
	}, timeout, 5*time.Millisecond)
	require.Eventually(t, func() bool {
		s := settings.GetClusterSettings(r.server.Stale())
		return s.MetricWeights["cpu.percent"] == -1 && s.MetricsOptional
	}, timeout, 5*time.Millisecond)
}
