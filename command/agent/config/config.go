// Package config declares the settings of an agent, and reads them from files, environment and
// flags.
//
// A setting is one field in the struct of its block. The comment on the field is its text in
// website/docs/configuration.md, which `make docs` writes. Its tags say the rest:
//
//	hcl      its name in files; "optional" is a value, "block" a block, "label" a block's label
//	default  its value when it is not set
//	unset    what the documentation says in place of a default that Load computes
//	min, max bounds of a number or duration
//	reload   "true": a running agent applies a change on SIGHUP
//	clears   "true": an empty list or map removes the replicated value of a scheduler setting
//	secret   "true": Sanitized hides the value
//	json     its name in Sanitized, when that differs; "-" leaves it out
//
// Fields without an hcl tag are no settings: Load computes them from settings.
package config

import "time"

// Config is the configuration of one agent. Load returns it complete and checked. It does not
// change after that: Reload returns another one.
type Config struct {
	// Name of this agent, unique in the cluster. Raft, Serf and the Compute API know the agent by
	// this name. Up to 128 letters, digits, dots, dashes and underscores, with a letter or digit at
	// both ends.
	Name string `hcl:"name,optional" unset:"the machine's host name"`
	// Region of the whole cluster. It is part of the catalog and of certificates.
	Region string `hcl:"region,optional" default:"RegionOne"`
	// Availability zone of this agent's hosts. A host in an aggregate that has a zone belongs to
	// that zone instead.
	Zone string `hcl:"zone,optional" default:"nova"`
	// Absolute path of the data directory. The agent creates it if it is missing. Only one agent at
	// a time can use it.
	DataDir string `hcl:"data_dir,optional" unset:"required"`
	// IP address that HTTP, RPC and Serf listen on. `addresses` overrides it for one service.
	BindAddr string `hcl:"bind_addr,optional" default:"0.0.0.0" json:"-"`
	// `trace`, `debug`, `info`, `warn`, `error` or `off`. The log goes to stderr, and that of a
	// Windows service to a [file](install.md#windows).
	LogLevel string `hcl:"log_level,optional" default:"info" reload:"true"`
	// Log as JSON lines.
	LogJSON bool `hcl:"log_json,optional"`
	// Token from `kilonova join-token create`. The agent exchanges it for its certificate, the gossip
	// key and the servers' addresses at its first start. It also enables the token's role.
	JoinToken string `hcl:"join_token,optional" secret:"true"`
	// Let HTTP, RPC and Serf listen on other addresses than loopback without encryption. Without TLS
	// for RPC, everyone who reaches that port controls the cluster. It turns off no encryption that
	// you have configured.
	Insecure bool `hcl:"insecure,optional"`

	Server    Server    `hcl:"server,block"`
	Client    Client    `hcl:"client,block"`
	TLS       TLS       `hcl:"tls,block"`
	Ports     Ports     `hcl:"ports,block" json:"-"`
	Addresses Addresses `hcl:"addresses,block" json:"-"`
	Advertise Advertise `hcl:"advertise,block" json:"-"`
	Telemetry Telemetry `hcl:"telemetry,block"`

	VendorData VendorData `hcl:"vendor_data,block"`
	// Plugins has one entry for each plugin block and for each driver in use, sorted by name.
	Plugins []Plugin `hcl:"plugin,block" json:"plugins"`

	// Only is the role of this process if another one runs the agent's other role.
	Only Role `json:"-"`

	Dev bool `json:"dev"` // agent -dev: server and client in one process
	// TempDataDir is set when -dev created DataDir for this run. Nothing removes the directory,
	// because guests may outlive the agent.
	TempDataDir bool `json:"temp_data_dir"`
	// DevRegions are the further agents of -dev -regions.
	DevRegions []*Config `json:"-"`

	HTTP   Endpoint `json:"http"`
	RPC    Endpoint `json:"rpc"`
	Serf   Endpoint `json:"serf"`
	WAN    Endpoint `json:"wan"`
	Gossip Gossip   `json:"gossip"` // of the enabled roles together: one process is one Serf member

	Files []string `json:"files"` // configuration files in the order in which they were read
	Notes []string `json:"notes"` // decisions that the agent logs when it starts
	// ReadableSecrets are the files with a secret that all users can read.
	ReadableSecrets []string `json:"-"`
}

// Endpoint is one of the agent's ports. Both addresses have the form "host:port".
type Endpoint struct {
	Bind      string `json:"bind"`      // address to listen on; with port 0 (only in -dev) the kernel chooses one
	Advertise string `json:"advertise"` // address that others connect to, never an unspecified one
}

// Gossip holds the settings by which an agent joins the cluster. Servers and clients have the same.
type Gossip struct {
	// Gossip key: 32 bytes in base64, as `kilonova operator gossip keygen` prints. It is the same
	// on every agent. Without a key or `tls.auto`, gossip is not encrypted. After a
	// [rotation](security.md#gossip-keyring) the keyring in the data directory replaces it.
	Encrypt string `hcl:"encrypt,optional" secret:"true"`
	// Serf addresses of other agents, `HOST` or `HOST:PORT` (default port 4748). The agent tries
	// them until one answers, and again whenever it sees no other server. Its own address may be
	// among them. Required for a client that is not a server, and with `bootstrap_expect` above 1,
	// unless the agent joins with a token.
	RetryJoin []string `hcl:"retry_join,optional"`
	// Longest time between two attempts to join; `1s` with `-dev`. The first attempts follow
	// sooner: after about 1, 2, 4 ... seconds, each up to a quarter less at random.
	RetryInterval time.Duration `hcl:"retry_interval,optional" default:"30s" min:"100ms"`
	// Attempts to join before the agent gives up; 0 means no limit.
	RetryMax int `hcl:"retry_max_attempts,optional" min:"0"`

	Key []byte `json:"-"` // Encrypt decoded, or nil
}

// Ports is the ports block.
type Ports struct {
	// All HTTP APIs.
	HTTP int `hcl:"http,optional" default:"4746"`
	// RPC and Raft.
	RPC int `hcl:"rpc,optional" default:"4747"`
	// Serf, TCP and UDP.
	Serf int `hcl:"serf,optional" default:"4748"`
	// Serf among the servers of all [regions](regions.md), TCP and UDP, at the address of Serf. Only
	// a server whose cluster is in a federation opens it.
	WAN int `hcl:"wan,optional" default:"4749" min:"0" max:"65535"`
}

// Addresses is the addresses block.
type Addresses struct {
	// IP address that the HTTP APIs listen on.
	HTTP string `hcl:"http,optional" unset:"bind_addr"`
	// IP address that RPC and Raft listen on.
	RPC string `hcl:"rpc,optional" unset:"bind_addr"`
	// IP address that Serf listens on.
	Serf string `hcl:"serf,optional" unset:"bind_addr"`
}

// Advertise is the advertise block.
type Advertise struct {
	// `HOST` or `HOST:PORT` that others reach the HTTP APIs at.
	HTTP string `hcl:"http,optional" unset:"the address that it listens on"`
	// `HOST` or `HOST:PORT` that other agents reach RPC and Raft at.
	RPC string `hcl:"rpc,optional" unset:"the address that it listens on"`
	// `HOST` or `HOST:PORT` that other agents reach Serf at.
	Serf string `hcl:"serf,optional" unset:"the address that it listens on"`
	// IP address at which other [regions](regions.md) reach this server's ports `rpc` and `wan`.
	WAN string `hcl:"wan,optional" unset:"those of rpc and serf"`
}

// Telemetry is the telemetry block.
type Telemetry struct {
	// Serve `/v1/metrics` on servers.
	Prometheus bool `hcl:"prometheus,optional" default:"true"`
	// Bearer token that reads `/v1/metrics`, the paths below it, and nothing else. It does not expire.
	Token string `hcl:"token,optional" secret:"true"`
	// Absolute path of a file that holds `token`.
	TokenFile string `hcl:"token_file,optional"`
}

// ServerName returns the name that certificates of servers carry. Clients check it when
// TLS.VerifyServerHostname is set.
func (c *Config) ServerName() string { return "server." + c.Region + ".kilonova" }
