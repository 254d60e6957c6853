package config

import (
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/notification"
)

// Notifications is the notifications block within server: Nova's versioned notifications.
type Notifications struct {
	// `false` sends no notifications, whatever blocks there are. Event streams still have them.
	Enabled bool `hcl:"enabled,optional" default:"true"`
	// Nova's option: with `vm_state` or `vm_and_task_state`, each change of an instance's state
	// sends `instance.update`. Without it there is no such notification.
	NotifyOnStateChange string `hcl:"notify_on_state_change,optional"`
	// Nova's `instance_usage_audit_period`: `hour`, `day`, `month` or `year`, or one of them with
	// an offset, as `month@15` (the minute of an hour, the hour of a day in UTC, a day up to the
	// 28th, the month of a year). At the end of each period the cluster sends `instance.exists` for
	// every instance that existed in it, and `GET /os-instance_usage_audit_log` lists it. Without a
	// period there is no audit: Nova's `instance_usage_audit = false`.
	UsageAuditPeriod string `hcl:"usage_audit_period,optional"`
	// How often `volume.usage` is sent for each volume of a running guest: at least `1s`, or `0s`
	// for never. Nova's `volume_usage_poll_interval`.
	VolumeUsageInterval time.Duration `hcl:"volume_usage_interval,optional" default:"0s" min:"0s"`
	Webhooks            []Webhook     `hcl:"webhook,block" json:"webhooks"`
	AMQP                []AMQP        `hcl:"amqp,block"`
	Logs                []LogSink     `hcl:"log,block" json:"logs"`
}

// LogSink is a log block: the leader writes notifications to its log, at the level `info` or `error`.
type LogSink struct {
	Name string `hcl:"name,label"`
	// Patterns of event types, for example `instance.*` or `*.error`.
	Events []string `hcl:"events,optional" unset:"all"`
	// `versioned`, or `unversioned` for the `compute.instance.*` events that Ceilometer reads.
	Format string `hcl:"format,optional" default:"versioned"`
}

// Webhook is a webhook block: a URL that notifications are posted to.
type Webhook struct {
	Name string `hcl:"name,label"`
	// `http://` or `https://` URL. It is never logged or shown, because it may hold a token.
	URL string `hcl:"url,optional" unset:"required, or url_file" secret:"true"`
	// Absolute path of a file that holds the URL.
	URLFile string `hcl:"url_file,optional" json:"-"`
	// Key to sign bodies with (HMAC-SHA256). It is never logged or shown.
	Secret string `hcl:"secret,optional" secret:"true"`
	// Absolute path of a file that holds the secret.
	SecretFile string `hcl:"secret_file,optional" json:"-"`
	// Patterns of event types, for example `instance.*` or `*.error`.
	Events []string `hcl:"events,optional" unset:"all"`
	// `versioned`, or `unversioned` for the `compute.instance.*` events that Ceilometer reads.
	Format string `hcl:"format,optional" default:"versioned"`
	// Time limit of one attempt to deliver.
	Timeout time.Duration `hcl:"timeout,optional" default:"10s" min:"100ms"`
}

// AMQP is an amqp block: a message broker that notifications are published to in the format of
// oslo.messaging.
type AMQP struct {
	Name string `hcl:"name,label"`
	// `amqp://USER:PASSWORD@HOST:5672/VHOST`, or `amqps://` for TLS, where `?cacertfile=PATH` names
	// a CA, and `&certfile=` and `&keyfile=` a client certificate. It is never logged or shown.
	URL string `hcl:"url,optional" unset:"required, or url_file" secret:"true"`
	// Absolute path of a file that holds the URL.
	URLFile string `hcl:"url_file,optional" json:"-"`
	// Topic exchange, which oslo.messaging calls the control exchange. The agent declares it.
	Exchange string `hcl:"exchange,optional" default:"nova"`
	// Routing keys and queues are named by a topic, a dot and the priority. The agent declares and
	// binds the queues.
	Topics []string `hcl:"topics,optional" unset:"versioned_notifications, or notifications if unversioned"`
	// Exchange and queues survive a restart of the broker: oslo.messaging's `amqp_durable_queues`.
	// The consumers must declare them the same way.
	Durable bool `hcl:"durable,optional"`
	// Patterns of event types, for example `instance.*` or `*.error`.
	Events []string `hcl:"events,optional" unset:"all"`
	// `versioned`, or `unversioned` for the `compute.instance.*` events that Ceilometer reads.
	Format string `hcl:"format,optional" default:"versioned"`
	// Time limit of one attempt to deliver, with connecting and the broker's confirmation.
	Timeout time.Duration `hcl:"timeout,optional" default:"10s" min:"100ms"`
}

func (r *resolver) notifications() {
	const path = "server.notifications"
	n := &r.config.Server.Notifications
	switch notification.StateChange(n.NotifyOnStateChange) {
	case notification.NoUpdates, notification.OnVMState, notification.OnVMAndTaskStates:
	default:
		r.errorf(path+".notify_on_state_change", `invalid value %q (want "vm_state", "vm_and_task_state" or "")`,
			n.NotifyOnStateChange)
	}
	if n.UsageAuditPeriod != "" {
		if _, err := instances.ParseUsagePeriod(n.UsageAuditPeriod); err != nil {
			r.errorf(path+".usage_audit_period", "%v", err)
		}
	}
	if every := n.VolumeUsageInterval; every > 0 && every < time.Second {
		r.errorf(path+".volume_usage_interval", "invalid interval %s (want at least 1s, or 0s)", every)
	}
	for i := range n.Webhooks {
		w := &n.Webhooks[i]
		own := r.labelled(path+".webhook", w.Name)
		w.URL = r.sinkURL(own, w.URL, w.URLFile, notification.CheckWebhookURL)
		w.Secret = r.secret(own, "secret", w.Secret, w.SecretFile)
		r.route(own, w.Events, w.Format)
	}
	for i := range n.AMQP {
		b := &n.AMQP[i]
		own := r.labelled(path+".amqp", b.Name)
		b.URL = r.sinkURL(own, b.URL, b.URLFile, notification.CheckAMQPURL)
		if len(b.Topics) == 0 && notification.Format(b.Format) == notification.Unversioned {
			b.Topics = []string{"notifications"}
		} else if len(b.Topics) == 0 {
			b.Topics = []string{"versioned_notifications"}
		}
		r.route(own, b.Events, b.Format)
	}
	for _, l := range n.Logs {
		r.route(r.labelled(path+".log", l.Name), l.Events, l.Format)
	}
}

// sinkURL returns the URL of a webhook or broker. Problems never quote it, because it may hold a
// password.
func (r *resolver) sinkURL(path, value, file string, check func(string) error) string {
	url := r.secret(path, "url", value, file)
	switch {
	case value == "" && file == "":
		r.errorf(path, "missing URL (want url, or url_file with the path of a file that holds it)")
	case url != "":
		if err := check(url); err != nil {
			r.errorf(JoinPath(path, "url"), "%v", err)
		}
	}
	return url
}

// route checks the settings that all sinks have.
func (r *resolver) route(path string, patterns []string, format string) {
	if f := notification.Format(format); f != notification.Versioned && f != notification.Unversioned {
		r.errorf(JoinPath(path, "format"), `invalid format %q (want "versioned" or "unversioned")`, format)
	}
	for _, p := range patterns {
		if p == "" || notification.CheckPattern(p) != nil {
			r.errorf(JoinPath(path, "events"), `invalid pattern %q (want, for example, "instance.*" or "*.error")`, p)
		} else if notification.Format(format) == notification.Unversioned && !mayMatchUnversioned(p) {
			r.errorf(JoinPath(path, "events"), `pattern %q matches no unversioned event (want, for example, `+
				`"compute.instance.*")`, p)
		}
	}
}

// mayMatchUnversioned judges a pattern by its text before the first wildcard.
func mayMatchUnversioned(pattern string) bool {
	if i := strings.IndexAny(pattern, `*?[\`); i >= 0 {
		pattern = pattern[:i]
	}
	const instance = "compute.instance."
	return strings.HasPrefix(pattern, instance) || strings.HasPrefix(instance, pattern) ||
		strings.HasPrefix("volume.usage", pattern)
}
