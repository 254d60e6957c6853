package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/agent"
)

func init() {
	register(func() *definition {
		c := &identityResetPassword{}
		return &definition{
			name: "identity reset-password", usage: "[options]", synopsis: "Reset a lost password, without a login",
			agent: true, output: true, flags: c.flags, run: c.run,
			prose: "Gives a user a new password and prints it. Run it on a running server, as a user who can " +
				"read its data directory. It also enables the user, and ends a lockout and the user's tokens. " +
				"The audit log records it.",
		}
	})
}

type identityResetPassword struct {
	request       api.PasswordReset
	passwordStdin bool
	dataDir       string
}

func (c *identityResetPassword) flags(set *flag.FlagSet) {
	set.StringVar(&c.request.UserName, "user", "", "`NAME` of the user. Default: admin")
	set.StringVar(&c.request.DomainName, "domain", "", "`NAME` of the user's domain. Default: Default")
	set.BoolVar(&c.passwordStdin, "password-stdin", false,
		"Read the password from a line of stdin instead of generating one")
	set.StringVar(&c.dataDir, "data-dir", "", "`PATH` of the server's data directory. Default: $KILONOVA_DATA_DIR, "+
		"else /var/lib/kilonova")
}

func (c *identityResetPassword) run(ctx context.Context, s *session, _ []string) (err error) {
	if c.passwordStdin {
		if c.request.Password, err = s.passwordLine(); err != nil {
			return err
		}
	}
	if s.general.cloud != "" {
		return usagef("-cloud has no effect here (want the -data-dir of one of its servers)")
	}
	// The secret must not go to a cloud of the environment.
	named := s.general.address
	dir := useDataDir(&s.general, c.dataDir)
	own, _ := ownAddress(dir)
	s.general.address = cmp.Or(named, own)
	secret, err := agent.ReadSecret(filepath.Join(dir, agent.ResetSecretFile))
	if err != nil {
		return fmt.Errorf("cannot read the reset secret (want the -data-dir of a running server, and its user): %w",
			err)
	}
	if s.general.address == "" {
		return usagef("%s does not have the server's address (want -address)", dir)
	}
	c.request.Secret = strings.TrimSpace(string(secret))
	client, err := s.anonymous(ctx)
	if err != nil {
		return err
	}
	if err := s.protectOutput(); err != nil {
		return err
	}
	done, err := client.ResetPassword(ctx, c.request)
	if err != nil {
		return err
	}
	return s.print(done, func(w io.Writer) {
		details(w, [][2]string{{"User", done.UserName}, {"Domain", done.DomainName}, {"Password", done.Password}})
		s.notef("\nKeep the password: it cannot be shown again.")
	})
}
