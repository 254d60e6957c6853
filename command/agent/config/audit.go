package config

import (
	"cmp"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/notification"
)

// Audit is the audit block within server: the [audit log](api-security.md#the-audit-log).
type Audit struct {
	// Write `changes.log`, `users.log` and `refusals.log`.
	Files bool `hcl:"files,optional" default:"true"`
	// Absolute path of the directory of these files.
	Directory string `hcl:"directory,optional" unset:"audit in data_dir"`
	// Size at which a file is renamed and a new one begun.
	MaxFileMiB int `hcl:"max_file_mib,optional" default:"50" min:"1"`
	// Number of old files to keep of each of the three logs.
	MaxFiles int `hcl:"max_files,optional" default:"5" min:"1"`
	// Also send the records to `udp://HOST:PORT`, `tcp://HOST:PORT` or `unix:///dev/log`.
	Syslog string `hcl:"syslog,optional"`
	// Also post the records to this `http://` or `https://` URL. It is never logged or shown.
	WebhookURL string `hcl:"webhook_url,optional" secret:"true"`
	// Key to sign the webhook's bodies with (HMAC-SHA256). It is never logged or shown.
	WebhookSecret string `hcl:"webhook_secret,optional" secret:"true"`
}

func (r *resolver) audit() {
	const path = "server.audit"
	a := &r.config.Server.Audit
	if a.Directory != "" {
		r.absolute(path+".directory", a.Directory)
	}
	if _, err := audit.NewSyslog(a.Syslog); a.Syslog != "" && err != nil {
		r.errorf(path+".syslog", "%v", err)
	}
	if err := notification.CheckWebhookURL(a.WebhookURL); a.WebhookURL != "" && err != nil {
		r.errorf(path+".webhook_url", "%v", err)
	}
}

// AuditOptions returns the options of the audit log, without a logger.
func (c *Config) AuditOptions() audit.Options {
	a := &c.Server.Audit
	o := audit.Options{Server: c.Name, MaxFileMiB: a.MaxFileMiB, MaxFiles: a.MaxFiles}
	if a.Files {
		o.Directory = cmp.Or(a.Directory, filepath.Join(c.DataDir, "audit"))
	}
	if sink, err := audit.NewSyslog(a.Syslog); err == nil {
		o.Sinks = append(o.Sinks, sink)
	}
	if a.WebhookURL != "" {
		o.Sinks = append(o.Sinks, audit.NewWebhook(a.WebhookURL, a.WebhookSecret))
	}
	return o
}
