package config

import (
	"net/url"
	"path/filepath"
	"strings"
	"time"
)

// Attestation is the attestation block within server: the verifier that the leader asks whether hosts
// can be [trusted](attestation.md). It is the same on every server.
type Attestation struct {
	// Absolute path of a program and its arguments. The arguments are never shown.
	Command []string `hcl:"command,optional" json:"-"`
	// In place of `command`, an `https://` URL with `{host}` for the name or `{id}` for the id of a
	// host. It is never logged or shown.
	URL string `hcl:"url,optional" secret:"true"`
	// For `url`, absolute path of the PEM certificates to trust.
	CAFile string `hcl:"ca_file,optional" unset:"the system's"`
	// For `url`, absolute path of a client certificate.
	CertFile string `hcl:"cert_file,optional"`
	// Absolute path of its key.
	KeyFile string `hcl:"key_file,optional"`
	// How often each host is verified.
	Interval time.Duration `hcl:"interval,optional" default:"1m" min:"1s"`
	// How long a verdict lasts if the verifier gives no new one; more than `interval` plus `timeout`.
	TTL time.Duration `hcl:"ttl,optional" default:"5m" min:"1s"`
	// Time limit of one attempt.
	Timeout time.Duration `hcl:"timeout,optional" default:"10s" min:"100ms"`
}

func (r *resolver) attestation() {
	const path = "server.attestation"
	a := &r.config.Server.Attestation
	if len(a.Command) > 0 && (a.URL != "" || !filepath.IsAbs(a.Command[0])) {
		r.errorf(path+".command", "invalid command (want an absolute path and its arguments, and no url)")
	}
	if u, err := url.Parse(a.URL); a.URL != "" && (err != nil || u.Scheme != "https" || u.Host == "" ||
		!strings.Contains(a.URL, "{host}") && !strings.Contains(a.URL, "{id}")) {
		r.errorf(path+".url", "invalid URL (want https:// with {host} or {id} in its path or query)")
	}
	for _, f := range [][2]string{{"ca_file", a.CAFile}, {"cert_file", a.CertFile}, {"key_file", a.KeyFile}} {
		if f[1] != "" && a.URL == "" {
			r.errorf(JoinPath(path, f[0]), "has no effect without url")
		} else if f[1] != "" {
			r.absolute(JoinPath(path, f[0]), f[1])
		}
	}
	for _, key := range []string{"interval", "ttl", "timeout"} {
		if len(a.Command) == 0 && a.URL == "" && r.isSet(JoinPath(path, key)) {
			r.errorf(JoinPath(path, key), "has no effect without command or url")
		}
	}
	if (a.CertFile == "") != (a.KeyFile == "") {
		r.errorf(path, "incomplete client certificate (want both cert_file and key_file)")
	}
	if a.TTL <= a.Interval+a.Timeout {
		r.errorf(path, "ttl %s is too short (want more than interval plus timeout, %s)", a.TTL, a.Interval+a.Timeout)
	}
}
