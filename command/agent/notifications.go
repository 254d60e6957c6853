package agent

import (
	"context"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/notification"
)

// notificationSettings returns which notifications exist, for sinks and event streams.
func notificationSettings(n config.Notifications) notification.Settings {
	return notification.Settings{NotifyOnStateChange: notification.StateChange(n.NotifyOnStateChange),
		UsagePeriod: usagePeriod(n)}
}

// usagePeriod returns the period of the usage audit. Without an audit it is the zero period, Nova's
// default.
func usagePeriod(n config.Notifications) instances.UsagePeriod {
	p, err := instances.ParseUsagePeriod(n.UsageAuditPeriod)
	if err != nil { // only "", because config.Load has checked all others
		return instances.UsagePeriod{}
	}
	return p
}

// newNotifications returns the runner that sends notifications to the configured sinks, or nil
// without sinks.
func (a *agent) newNotifications() *notification.Runner {
	n := a.config.Server.Notifications
	if !n.Enabled || len(n.Webhooks)+len(n.AMQP)+len(n.Logs) == 0 {
		return nil
	}
	var routes []notification.Route
	add := func(events []string, format string, sink notification.Sink) {
		routes = append(routes, notification.Route{Sink: sink, Events: events, Format: notification.Format(format)})
	}
	for _, w := range n.Webhooks {
		add(w.Events, w.Format, notification.NewWebhook(notification.WebhookConfig{
			Name: w.Name, URL: w.URL, Secret: []byte(w.Secret), Timeout: w.Timeout}))
	}
	for _, b := range n.AMQP {
		add(b.Events, b.Format, notification.NewAMQP(notification.AMQPConfig{
			Name: b.Name, URL: b.URL, Exchange: b.Exchange, Topics: b.Topics, Durable: b.Durable, Timeout: b.Timeout}))
	}
	for _, l := range n.Logs {
		add(l.Events, l.Format, notification.NewLog(l.Name, a.logger.Named("notifications")))
	}
	return notification.NewRunner(notification.Config{Routes: routes, Settings: notificationSettings(n),
		Logger: a.logger.Named("notifications")})
}

// newAuditor returns the usage auditor, or nil if the audit is off. It works without sinks, too,
// for event streams and the log of audits.
func (a *agent) newAuditor() *notification.Auditor {
	n := a.config.Server.Notifications
	if n.UsageAuditPeriod == "" {
		return nil
	}
	return notification.NewAuditor(notification.AuditConfig{Period: usagePeriod(n)})
}

// addDuties adds the duties of the leader that the core does not know.
func (a *agent) addDuties(cfg *cluster.Config) error {
	cfg.VolumeUsageInterval = a.config.Server.Notifications.VolumeUsageInterval
	revoke := func(ctx context.Context, l cluster.Lead) { authority.KeepRevoking(ctx, l) }
	if k := &a.config.Server.Identity.Keystone; k.AuthURL != "" {
		external, err := k.Authenticator(a.logger.Named("keystone"))
		if err != nil {
			return err
		}
		revoke = func(ctx context.Context, l cluster.Lead) { authority.KeepAsking(ctx, l, external) }
	}
	cfg.Duties = append(cfg.Duties, backgroundDuty("client-certificates", revoke))
	if a.notifications = a.newNotifications(); a.notifications != nil {
		cfg.Duties = append(cfg.Duties, cluster.Duty{
			Name: "notifications", Start: func(ctx context.Context, l cluster.Lead) (func(), error) {
				return a.notifications.Start(ctx, l), nil
			}})
	}
	if auditor := a.newAuditor(); auditor != nil {
		cfg.KeepDeleted = auditor.UnreportedSince
		cfg.Duties = append(cfg.Duties, cluster.Duty{
			Name: "usage-audit", Start: func(ctx context.Context, l cluster.Lead) (func(), error) {
				return auditor.Start(ctx, l), nil
			}})
	}
	return nil
}
