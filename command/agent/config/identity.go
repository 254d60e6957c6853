package config

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/userinfo"
	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

const identityPath = "server.identity"

// Identity is the identity block within server. The settings about passwords have the names of
// Keystone's.
type Identity struct {
	// `builtin`: the Identity service of this cluster. `keystone`: the cluster accepts the tokens
	// of an existing Keystone, which the next settings describe; `/identity` is not served, and
	// `kilonova identity bootstrap` is not needed.
	Mode string `hcl:"mode,optional" default:"builtin" json:"-"`

	Keystone `json:"keystone"`

	// Wrong passwords in a row after which a user is locked out. 0 means never.
	LockoutFailures int `hcl:"lockout_failure_attempts,optional" min:"0"`
	// How long a lockout lasts. `0s` means until an administrator changes the user.
	LockoutDuration time.Duration `hcl:"lockout_duration,optional" default:"30m" min:"0s"`
	// Days after which a new password must be changed. 0 means never. Existing passwords are not
	// affected.
	PasswordExpiresDays int `hcl:"password_expires_days,optional" min:"0" max:"36500"`
	// Days before users may change a password that they chose; less than `password_expires_days`.
	MinimumPasswordAge int `hcl:"minimum_password_age,optional" min:"0" max:"36500"`
	// Number of recent passwords, the current one included, that a user may not choose again.
	UniquePasswords int `hcl:"unique_last_password_count,optional" min:"0"`
	// Expression that every new password must match from its beginning: Go's
	// [regexp](https://pkg.go.dev/regexp/syntax), with `(?=...)` and `(?!...)` at its beginning as
	// in Python.
	PasswordRegex string `hcl:"password_regex,optional"`
	// Description of `password_regex` for users whose new password does not match.
	PasswordRegexWords string `hcl:"password_regex_description,optional"`
	// Days without a login after which a user is disabled, until an administrator enables it. 0
	// means never.
	InactiveDays int `hcl:"disable_user_account_days_inactive,optional" min:"0" max:"36500"`
	// Users must change a password that an administrator set before they can log in with it.
	// Existing passwords are not affected.
	ChangeAtFirstUse bool `hcl:"change_password_upon_first_use,optional"`
	// Number of levels in a hierarchy of projects, without the domain.
	MaxProjectDepth int `hcl:"max_project_tree_depth,optional" default:"5" min:"1"`
	// How long a request that was signed with EC2 keys is valid after its timestamp. Keystone's
	// `[credential] auth_ttl`, which is in minutes.
	SignatureTTL time.Duration `hcl:"credential_auth_ttl,optional" default:"15m" min:"1s"`
	// How many times a trust may be delegated further. 0 means not at all. The limit also applies
	// to existing trusts. Keystone's `[trust] max_redelegation_count`.
	MaxRedelegations int `hcl:"max_redelegation_count,optional" default:"3" min:"0"`
	// How long a user who logs in with several factors has for the next one. Keystone's
	// `[receipt] expiration`, which is in seconds.
	ReceiptTTL time.Duration `hcl:"receipt_expiration,optional" default:"5m" min:"1s" max:"24h"`
	// A token for one project can be exchanged for a token for any other project of its user. With
	// `false` only unscoped tokens can be exchanged. Keystone's `[token] allow_rescope_scoped_token`.
	AllowRescoping bool `hcl:"allow_rescope_scoped_token,optional" default:"true"`
	// bcrypt cost of new passwords. Each step doubles the time of a login.
	HashRounds int `hcl:"password_hash_rounds,optional" default:"10" min:"4" max:"16"`
	// Number of passwords that are hashed at the same time. Further logins wait, then fail with
	// 429. 0 means half of the processors.
	ChecksAtOnce int `hcl:"password_checks_at_once,optional" min:"0"`
}

// Keystone holds the settings of the identity block that need mode = "keystone". It is zero in
// other modes.
type Keystone struct {
	// Keystone's v3 API, for example `https://keystone.example.org/v3`.
	AuthURL string `hcl:"auth_url,optional" unset:"required with keystone"`
	// User who validates tokens. The user needs the role `service` or `admin`, or `reader` on the
	// system.
	Username string `hcl:"username,optional" unset:"required with keystone"`
	// Domain of that user.
	UserDomain string `hcl:"user_domain,optional" default:"Default"`
	// Absolute path of a file with that user's password.
	PasswordFile string `hcl:"password_file,optional" unset:"required with keystone" json:"-"`
	// Project that the user logs in to.
	Project string `hcl:"project,optional" unset:"required with keystone"`
	// Domain of that project.
	ProjectDomain string `hcl:"project_domain,optional" default:"Default"`
	// How long a validated token is trusted before Keystone is asked again. `0s` asks each time.
	CacheTime time.Duration `hcl:"cache_time,optional" default:"5m" min:"0s"`
	// Absolute path of CA certificates (PEM) to trust in addition to the system's.
	CAFile string `hcl:"ca_file,optional"`

	Password  string `json:"password" secret:"true"`
	AuthLogin string `json:"auth_login" secret:"true"` // as in External
}

func (r *resolver) identity() {
	i := &r.config.Server.Identity
	switch i.Mode {
	case "builtin":
		r.requireMode(identityPath, "keystone", i.Keystone)
		i.Keystone = Keystone{}
	case "keystone":
		r.keystone(&i.Keystone)
	default:
		r.errorf(identityPath+".mode", `invalid mode %q (want "builtin" or "keystone")`, i.Mode)
	}
	if err := identity.CheckPasswordRegex(i.PasswordRegex); err != nil {
		r.errorf(identityPath+".password_regex", "%v", err)
	}
	if i.PasswordExpiresDays > 0 && i.MinimumPasswordAge >= i.PasswordExpiresDays {
		r.errorf(identityPath+".minimum_password_age", "invalid number %d (want less than password_expires_days = %d: "+
			"otherwise passwords expire before they can be changed)", i.MinimumPasswordAge, i.PasswordExpiresDays)
	}
}

func (r *resolver) keystone(k *Keystone) {
	k.Password = r.secret(identityPath, "password", "", k.PasswordFile)
	k.AuthURL, k.AuthLogin = userinfo.Cut(k.AuthURL)
	r.url(identityPath+".auth_url", k.AuthURL, "https://keystone.example.org/v3")
	for name, value := range map[string]string{"username": k.Username, "project": k.Project,
		"password_file": k.PasswordFile} {
		if value == "" {
			r.errorf(JoinPath(identityPath, name), `missing (mode = "keystone" requires it)`)
		}
	}
	if r.config.Dev {
		r.errorf(identityPath+".mode", `invalid mode "keystone" with -dev, which creates its own users`)
	}
	r.caFile(identityPath+".ca_file", k.CAFile, r.config.Server.Enabled)
}

// url adds a problem for a value that is not an HTTP URL to which a path can be added.
func (r *resolver) url(path, value, example string) {
	u, err := url.Parse(value)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.ContainsAny(value, "?#") {
		r.errorf(path, "invalid URL %q (want, for example, %q)", value, example)
	} else if _, err := strconv.ParseUint(u.Port(), 10, 16); err != nil && u.Port() != "" {
		r.errorf(path, "invalid port %s (want at most 65535)", u.Port())
	}
}

// Authenticator returns a client that validates tokens with the Keystone.
func (k *Keystone) Authenticator(logger hclog.Logger) (*keystone.Authenticator, error) {
	transport, err := trusting(k.CAFile)
	if err != nil {
		return nil, err
	}
	transport = userinfo.Transport(transport, k.AuthURL, k.AuthLogin)
	return keystone.New(keystone.Config{AuthURL: k.AuthURL, Username: k.Username, Password: k.Password,
		UserDomain: k.UserDomain, Project: k.Project,
		ProjectDomain: k.ProjectDomain, CacheTime: k.CacheTime, Transport: transport, Logger: logger}), nil
}

// Options returns the options of the Identity service.
func (i *Identity) Options() identity.Options {
	return identity.Options{Passwords: identity.NewPasswords(i.HashRounds, i.ChecksAtOnce, 0),
		MaxProjectDepth: i.MaxProjectDepth, ForbidRescoping: !i.AllowRescoping,
		SignatureTTL: i.SignatureTTL, MaxRedelegations: &i.MaxRedelegations, ReceiptTTL: i.ReceiptTTL,
		Security: identity.Security{LockoutFailures: i.LockoutFailures, LockoutDuration: i.LockoutDuration,
			PasswordExpiresDays: i.PasswordExpiresDays,
			MinimumAgeDays:      i.MinimumPasswordAge, UniquePasswords: i.UniquePasswords,
			PasswordRegex:      i.PasswordRegex,
			PasswordRegexWords: i.PasswordRegexWords,
			InactiveDays:       i.InactiveDays, ChangeAtFirstUse: i.ChangeAtFirstUse}}
}
