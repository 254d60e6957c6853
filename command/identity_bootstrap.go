package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/agent"
)

func init() {
	registerParent(groupOperate, "identity", "Create the first administrator, or reset a password",
		"Creates the first user, project and roles of a new cluster, and resets a lost password.")
	register(func() *definition {
		c := &identityBootstrap{}
		return &definition{
			name: "identity bootstrap", usage: "[options]", synopsis: "Create the first administrator of a cluster",
			agent:  true,
			output: true, flags: c.flags, run: c.run,
			prose: "Creates the domain Default, the roles, and the first user with the role admin. A cluster " +
				"accepts this only once. Run it on a server, as a user who can read its data directory, or " +
				"copy the file bootstrap-secret from there and use -secret-file and -address. " +
				"The command prints the password; the " +
				"cluster keeps only its hash. With -openrc it prints an openrc file:\n\n    kilonova identity " +
				"bootstrap -openrc >>admin.openrc && . ./admin.openrc",
		}
	})
}

type identityBootstrap struct {
	request       api.BootstrapRequest
	passwordStdin bool
	openrc        bool
	secret        bootstrapSecret
}

// bootstrapSecret finds a server and its secret.
type bootstrapSecret struct{ dataDir, file string }

func (b *bootstrapSecret) flags(set *flag.FlagSet) {
	set.StringVar(&b.dataDir, "data-dir", "", "`PATH` of the server's data directory. Default: $KILONOVA_DATA_DIR, "+
		"else /var/lib/kilonova")
	set.StringVar(&b.file, "secret-file", "", "`FILE` with a copy of the server's bootstrap-secret")
}

func (b *bootstrapSecret) open(ctx context.Context, s *session) (_ *api.Client, secret string, _ error) {
	file, read := b.file, os.ReadFile
	if file == "" {
		read = agent.ReadSecret
		file = filepath.Join(useDataDir(&s.general, b.dataDir), agent.BootstrapSecretFile)
	}
	client, err := s.anonymous(ctx)
	if err != nil {
		return nil, "", err
	}
	text, err := read(file)
	if err != nil {
		return nil, "", fmt.Errorf("cannot read the bootstrap secret (want a server's -data-dir, or -secret-file): %w",
			err)
	}
	return client, strings.TrimSpace(string(text)), nil
}

func (c *identityBootstrap) flags(set *flag.FlagSet) {
	set.StringVar(&c.request.UserName, "user", "", "`NAME` of the user. Default: admin")
	set.StringVar(&c.request.ProjectName, "project", "", "`NAME` of the project. Default: admin")
	set.BoolVar(&c.passwordStdin, "password-stdin", false,
		"Read the password from a line of stdin instead of generating one")
	c.secret.flags(set)
	set.BoolVar(&c.openrc, "openrc", false, "Print the result as an openrc file")
}

func (c *identityBootstrap) run(ctx context.Context, s *session, _ []string) error {
	if c.openrc && (s.output.json || s.output.template != "") {
		return usagef("-openrc conflicts with -json and -t (want only one of them)")
	}
	if c.passwordStdin {
		var err error
		if c.request.Password, err = s.passwordLine(); err != nil {
			return err
		}
	}
	client, secret, err := c.secret.open(ctx, s)
	if err != nil {
		return err
	}
	c.request.Secret = secret
	if err := s.protectOutput(); err != nil {
		return err
	}
	admin, err := client.Bootstrap(ctx, c.request)
	if err != nil {
		return err
	}
	if admin.AuthURL == "" {
		admin.AuthURL = client.Address() + "/identity/v3"
	}
	if c.openrc {
		_, err := io.WriteString(s.Out, openrcText(openrcOf(admin, s.general.caCert)))
		return err
	}
	return s.print(admin, func(w io.Writer) {
		details(w, [][2]string{{"Auth URL", admin.AuthURL}, {"User", admin.UserName}, {"Project", admin.ProjectName},
			{"Domain", admin.DomainName},
			{"Region", admin.Region}, {"Password", admin.Password}})
		s.notef("\nKeep the password: it cannot be shown again.")
	})
}

// useDataDir returns a server's data directory, by default the usual one. It takes the address and the
// CA from there, unless the user has named them.
func useDataDir(g *generalFlags, dir string) string {
	dir = cmp.Or(dir, os.Getenv("KILONOVA_DATA_DIR"), "/var/lib/kilonova")
	if address, caFile := ownAddress(dir); address != "" {
		g.address = cmp.Or(g.address, os.Getenv("KILONOVA_ADDR"), address)
		g.caCert = cmp.Or(g.caCert, caFile, os.Getenv("OS_CACERT"))
	}
	return dir
}

// ownAddress returns the address and the CA file that a server has noted in its data directory, or "".
func ownAddress(dir string) (address, caFile string) {
	text, _ := os.ReadFile(filepath.Join(dir, agent.AddressFile))
	address, caFile, _ = strings.Cut(strings.TrimSpace(string(text)), "\n")
	return address, caFile
}

func openrcOf(a api.Administrator, caCert string) [][2]string {
	return [][2]string{{"OS_AUTH_URL", a.AuthURL}, {"OS_USERNAME", a.UserName}, {"OS_PASSWORD", a.Password},
		{"OS_PROJECT_NAME", a.ProjectName},
		{"OS_USER_DOMAIN_NAME", a.DomainName}, {"OS_PROJECT_DOMAIN_NAME", a.DomainName}, {"OS_REGION_NAME", a.Region},
		{"OS_IDENTITY_API_VERSION", "3"}, {"OS_CACERT", caCert}}
}

// openrcText returns shell commands that set the variables that are not empty. It unsets OS_CLOUD,
// which would override them.
func openrcText(variables [][2]string) string { return exports("OS_CLOUD", variables) }

// exports returns commands for a shell that unset some variables and set others.
func exports(unset string, variables [][2]string) string {
	var b strings.Builder
	b.WriteString("unset " + unset + "\n")
	for _, v := range variables {
		if v[1] != "" {
			fmt.Fprintf(&b, "export %s='%s'\n", v[0], strings.ReplaceAll(v[1], "'", `'\''`))
		}
	}
	return b.String()
}
