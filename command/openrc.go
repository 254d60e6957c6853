package command

import (
	"cmp"
	"context"
	"flag"
	"io"
	"net/url"
	"strings"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		var public string
		return &definition{
			group: groupUse,
			name:  "openrc", usage: "[options]", synopsis: "Print credentials as an openrc file", agent: true,
			prose: "Prints the credentials that this program uses, including the password, as shell commands. " +
				"They are for tools that read OS_ variables but not clouds.yaml:\n\n    eval \"$(kilonova " +
				"openrc -cloud=NAME)\"",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&public, "public-url", "", "Print them for another machine, which reaches the cloud at "+
					"this `URL` and trusts its certificate without a CA file")
			},
			run: func(ctx context.Context, s *session, _ []string) error {
				if public != "" && !isHTTPSOrigin(public) {
					return usagef("invalid -public-url %q (want for example https://cloud.example.com:4746)", public)
				}
				l, err := s.login(ctx)
				if err != nil {
					return err
				}
				if l.Auth.IdentityEndpoint, err = l.AuthURL(); err != nil {
					return addressUsage(err)
				}
				if public != "" {
					l.Auth.IdentityEndpoint = strings.TrimSuffix(public, "/") + "/identity/v3"
					l.CAFile = ""
				}
				l.Endpoint.Region = cmp.Or(s.general.options().NamedRegion(), l.Endpoint.Region)
				if err := s.protectOutput(); err != nil {
					return err
				}
				_, err = io.WriteString(s.Out, openrcText(loginVariables(l)))
				return err
			},
		}
	})
}

func isHTTPSOrigin(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && strings.TrimSuffix(text, "/") == "https://"+u.Host
}

func loginVariables(l *cloud.Login) [][2]string {
	a := &l.Auth
	variables := [][2]string{
		{"OS_AUTH_URL", a.IdentityEndpoint}, {"OS_USERNAME", a.Username}, {"OS_USER_ID", a.UserID},
		{"OS_PASSWORD", a.Password}, {"OS_TOKEN", a.TokenID},
		{"OS_USER_DOMAIN_ID", a.DomainID}, {"OS_USER_DOMAIN_NAME", a.DomainName},
		{"OS_APPLICATION_CREDENTIAL_ID", a.ApplicationCredentialID},
		{"OS_APPLICATION_CREDENTIAL_NAME", a.ApplicationCredentialName},
		{"OS_APPLICATION_CREDENTIAL_SECRET", a.ApplicationCredentialSecret},
		{"OS_REGION_NAME", l.Endpoint.Region}, {"OS_IDENTITY_API_VERSION", "3"}, {"OS_CACERT", l.CAFile},
	}
	if scope := a.Scope; scope != nil {
		variables = append(variables, [][2]string{
			{"OS_PROJECT_ID", scope.ProjectID}, {"OS_PROJECT_NAME", scope.ProjectName}}...)
		if scope.ProjectName != "" {
			variables = append(variables, [][2]string{{"OS_PROJECT_DOMAIN_ID", scope.DomainID},
				{"OS_PROJECT_DOMAIN_NAME", scope.DomainName}}...)
		}
	}
	return variables
}
