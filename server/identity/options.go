package identity

import (
	"cmp"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The defaults of Options.
const (
	DefaultTokenTTL         = 12 * time.Hour
	DefaultSignatureTTL     = 15 * time.Minute
	DefaultMaxRedelegations = 3
	DefaultReceiptTTL       = 5 * time.Minute
)

// DefaultDomain is the id of the one domain that a new cluster has; its name is Default.
const DefaultDomain structs.DomainID = "default"

// Options configure the service.
type Options struct {
	// Endpoints are the services of this binary. Leave out services that do not run, because
	// clients call every service in the catalog.
	Endpoints []Endpoint
	TokenTTL  time.Duration // lifetime of tokens; 0 is DefaultTokenTTL
	Passwords *Passwords    // nil is NewPasswords(0, 0, 0)
	Security  Security
	Now       func() time.Time // nil is time.Now
	// MaxProjectDepth is the largest depth of the project hierarchy below a domain, Keystone's
	// max_project_tree_depth; 0 is 5.
	MaxProjectDepth int
	// SignatureTTL is how long a request that was signed with access keys is valid, Keystone's
	// [credential] auth_ttl; 0 is DefaultSignatureTTL.
	SignatureTTL time.Duration
	// MaxRedelegations is how often a trust may be redelegated, Keystone's [trust]
	// max_redelegation_count; nil is DefaultMaxRedelegations.
	MaxRedelegations *int
	// ReceiptTTL is how long a user has to complete a multi-factor login, Keystone's [receipt]
	// expiration; 0 is DefaultReceiptTTL.
	ReceiptTTL time.Duration
	// ForbidRescoping lets only unscoped tokens be exchanged for others. It is the opposite of
	// Keystone's [token] allow_rescope_scoped_token.
	ForbidRescoping bool
}

// WithDefaults returns the options with the defaults for unset fields.
func (o Options) WithDefaults() Options {
	o.TokenTTL, o.MaxProjectDepth = cmp.Or(o.TokenTTL, DefaultTokenTTL), cmp.Or(o.MaxProjectDepth, 5)
	o.SignatureTTL, o.ReceiptTTL = cmp.Or(o.SignatureTTL, DefaultSignatureTTL), cmp.Or(o.ReceiptTTL, DefaultReceiptTTL)
	if o.MaxRedelegations == nil {
		o.MaxRedelegations = new(DefaultMaxRedelegations)
	}
	if o.Passwords == nil {
		o.Passwords = NewPasswords(0, 0, 0)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	return o
}

// Time returns the current time in the form of the state.
func (o *Options) Time() structs.Time { return structs.TimeOf(o.Now()) }

// Endpoint is a service of this binary in the catalog.
type Endpoint struct {
	Type string // compute, identity, image, placement, network, volumev3
	Name string // nova, keystone, glance, placement, neutron, cinderv3
	// Path is appended to the URL by which the client reaches this server, for example
	// "/compute/v2.1". An absolute URL is that of a service that runs elsewhere.
	Path string
}

// The endpoints of the services in this binary.
var (
	Compute   = Endpoint{"compute", "nova", "/compute/v2.1"}
	Identity  = Endpoint{"identity", "keystone", "/identity/v3"}
	Image     = Endpoint{"image", "glance", "/image"}
	Placement = Endpoint{"placement", "placement", "/placement"}
	Network   = Endpoint{"network", "neutron", "/network"} // clients append the version

	LoadBalancer = Endpoint{"load-balancer", "octavia", "/load-balancer"}

	// Clients look for the Block Storage service under either type.
	BlockStorage = Endpoint{"block-storage", "cinder", "/volume/v3"}
	VolumeV3     = Endpoint{"volumev3", "cinderv3", "/volume/v3"}
)

// Security has the options of Keystone's [security_compliance]. The zero value of each disables it.
type Security struct {
	LockoutFailures     int           // failed logins in a row that lock a user out
	LockoutDuration     time.Duration // of a lockout; 0 lasts until an administrator enables the user
	PasswordExpiresDays int
	MinimumAgeDays      int    // before users may change their password again
	UniquePasswords     int    // how many passwords in a row have to differ, including the new one
	PasswordRegex       string // every password has to match it
	PasswordRegexWords  string // describes PasswordRegex to users
	InactiveDays        int    // without a login after which a user counts as disabled
	ChangeAtFirstUse    bool   // users have to change passwords that an administrator set
}
