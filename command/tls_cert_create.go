package command

import (
	"context"
	"flag"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func init() {
	registerParent(groupNone, "tls cert", "Create certificates",
		"Creates certificates, signed by the authority of `kilonova tls ca create`.")
	register(func() *definition {
		c := &tlsCertCreate{}
		return &definition{
			name: "tls cert create", usage: "-server|-client|-cli [options]",
			synopsis: "Create a certificate for an agent",
			flags:    c.flags, run: c.run,
			prose: "Writes a certificate and its key for cert_file and key_file of one agent. Their names " +
				"contain the role and the region. Use -server and -client together for an agent with both " +
				"roles. The certificate is always valid for localhost, too.",
		}
	})
}

type tlsCertCreate struct {
	server, client, cli bool
	dir, caCert, caKey  string
	region, name        string
	names               names
	days                int
	hosts               []*url.URL
}

// names is a flag that can be repeated.
type names []string

func (n *names) String() string { return "" }

// Set adds one name.
func (n *names) Set(text string) error {
	if text == "" {
		return fmt.Errorf("want a DNS name or an IP address")
	}
	*n = append(*n, text)
	return nil
}

func (c *tlsCertCreate) flags(set *flag.FlagSet) {
	set.BoolVar(&c.server, "server", false, "For a server")
	set.BoolVar(&c.client, "client", false, "For a client")
	set.BoolVar(&c.cli, "cli", false, "For command line tools, if the agents set verify_https_client")
	set.StringVar(&c.dir, "dir", ".", "`DIRECTORY` to write to")
	set.StringVar(&c.caCert, "ca", caFile, "`FILE` with the CA's certificate")
	set.StringVar(&c.caKey, "ca-key", caKeyFile, "`FILE` with the CA's key")
	set.StringVar(&c.region, "region", "RegionOne", "`NAME` of the cluster's region")
	set.StringVar(&c.name, "name", "", "`NAME` of the files. Default: the role, with -0, -1, ...")
	set.Var(&c.names, "san", "Additional DNS `NAME` or IP address of the agent. May be given several times")
	set.Func("host-id", "With -client: `UUID` of the host that the certificate is valid for. An existing host has "+
		"it in client/host-id; a new one takes it from the certificate", func(text string) error {
		id, err := uuids.Parse(text)
		c.hosts = append(c.hosts, rpc.HostURI(structs.HostID(id.String())))
		return err
	})
	set.IntVar(&c.days, "days", 365, "Lifetime in `DAYS`")
}

func (c *tlsCertCreate) run(_ context.Context, s *session, _ []string) error {
	var roles []ca.Role
	for _, r := range []struct {
		role ca.Role
		on   bool
	}{{ca.Server, c.server}, {ca.Client, c.client}, {ca.CLI, c.cli}} {
		if r.on {
			roles = append(roles, r.role)
		}
	}
	switch {
	case len(roles) == 0:
		return usagef("missing role (want -server, -client, both of them, or -cli)")
	case len(c.hosts) > 0 && !c.client:
		return usagef("-host-id needs -client")
	case c.days < 1:
		return usagef("invalid -days %d (want 1 or more)", c.days)
	}
	authority, err := c.authority()
	if err != nil {
		return err
	}
	pair, err := authority.Issue(ca.Request{Roles: roles, Region: c.region, Names: c.names, URIs: c.hosts,
		Lifetime: time.Duration(c.days) * day})
	if err != nil {
		return err
	}
	if c.client && !c.server && len(c.hosts) == 0 {
		s.notef("Without -host-id the certificate is valid for every host, or for none with tls.verify_host_id.")
	}
	base := filepath.Join(c.dir, c.fileName(roles[0]))
	return writePair(s.Out, base+".pem", base+"-key.pem", pair)
}

func (c *tlsCertCreate) authority() (*ca.Authority, error) {
	certificate, err := os.ReadFile(c.caCert)
	if err != nil {
		return nil, fmt.Errorf("%w; `kilonova tls ca create` creates a CA", err)
	}
	key, err := os.ReadFile(c.caKey)
	if err != nil {
		return nil, err
	}
	return ca.Load(ca.Pair{Certificate: certificate, Key: key})
}

// fileName returns the first of ROLE-0, ROLE-1, ... that is not in use.
func (c *tlsCertCreate) fileName(role ca.Role) string {
	if c.name != "" {
		return c.name
	}
	for n := 0; ; n++ {
		name := fmt.Sprintf("%s-%d", role, n)
		if _, err := os.Lstat(filepath.Join(c.dir, name+".pem")); os.IsNotExist(err) {
			return name
		}
	}
}
