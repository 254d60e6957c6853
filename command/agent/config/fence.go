package config

import (
	"net/url"
	"path/filepath"
	"strings"
	"time"
)

// Fence is a fence block within server: how to cut the power of the host that the label names.
type Fence struct {
	Name string `hcl:"name,label"`
	// `ipmi`, `redfish` or `command`.
	Type string `hcl:"type,optional" unset:"required"`
	// For `ipmi`, `HOST` or `HOST:PORT` of the management controller. For `redfish`, its `https://`
	// URL, with the path of the system if it has several.
	Address string `hcl:"address,optional"`
	// User of the management controller.
	Username string `hcl:"username,optional"`
	// Its password. It is never replicated, logged or shown.
	Password string `hcl:"password,optional" secret:"true"`
	// Absolute path of a file that holds the password.
	PasswordFile string `hcl:"password_file,optional" json:"-"`
	// For `redfish`, absolute path of the PEM certificates to trust.
	CAFile string `hcl:"ca_file,optional" unset:"the system's"`
	// For `redfish`, accept any certificate.
	TLSSkipVerify bool `hcl:"tls_skip_verify,optional"`
	// For `command`, the absolute path of a program and its arguments. It gets the host's name in
	// `KILONOVA_FENCE_HOST`, and must exit with 0 only if the host is off. The arguments are never shown.
	Command []string `hcl:"command,optional" json:"-"`
	// The absolute path and arguments of a program for the power actions of `/os-hosts`, in place of the
	// controller. It also gets `startup`, `shutdown` or `reboot` in `KILONOVA_POWER_ACTION`. The arguments are
	// never shown.
	PowerCommand []string `hcl:"power_command,optional" json:"-"`
	// Time limit of one attempt.
	Timeout time.Duration `hcl:"timeout,optional" default:"1m" min:"1s"`
	// The leader cuts the power when the host is lost, without `kilonova host fence`. That also ends
	// the guests with `on_partition = keep`.
	Automatic bool `hcl:"automatic,optional"`
}

func (r *resolver) fences() {
	for i := range r.config.Server.Fences {
		f := &r.config.Server.Fences[i]
		own := r.labelled("server.fence", f.Name)
		f.Password = r.secret(own, "password", f.Password, f.PasswordFile)
		if f.CAFile != "" {
			r.absolute(JoinPath(own, "ca_file"), f.CAFile)
		}
		if len(f.PowerCommand) > 0 {
			r.absolute(JoinPath(own, "power_command"), f.PowerCommand[0])
		}
		switch f.Type {
		case "ipmi":
			if f.Address == "" || strings.ContainsAny(f.Address, "/@") {
				r.errorf(JoinPath(own, "address"), "invalid address (want HOST or HOST:PORT)")
			}
		case "redfish":
			if u, err := url.Parse(f.Address); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
				r.errorf(JoinPath(own, "address"), "invalid address (want an https:// URL without credentials)")
			}
		case "command":
			if len(f.Command) == 0 || !filepath.IsAbs(f.Command[0]) {
				r.errorf(JoinPath(own, "command"), "invalid command (want an absolute path and its arguments)")
			}
		default:
			r.errorf(JoinPath(own, "type"), `invalid type %q (want "ipmi", "redfish" or "command")`, f.Type)
		}
	}
}
