package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

type awsProfile struct {
	AccessKeyID     string `json:"aws_access_key_id"`
	SecretAccessKey string `json:"aws_secret_access_key"`
	Region          string `json:"region"`
	EndpointURL     string `json:"endpoint_url"`
	CABundle        string `json:"ca_bundle,omitempty"`
}

// settings returns the name in a profile, the environment variable and the value of each setting.
func (p awsProfile) settings() [][3]string {
	return slices.DeleteFunc([][3]string{{"aws_access_key_id", "AWS_ACCESS_KEY_ID", p.AccessKeyID},
		{"aws_secret_access_key", "AWS_SECRET_ACCESS_KEY", p.SecretAccessKey}, {"region", "AWS_REGION", p.Region},
		{"endpoint_url", "AWS_ENDPOINT_URL", p.EndpointURL}, {"ca_bundle", "AWS_CA_BUNDLE", p.CABundle}},
		func(s [3]string) bool { return s[2] == "" })
}

var profileName = regexp.MustCompile(`^[A-Za-z0-9_.-]+$`)

func init() {
	registerParent(groupUse, "aws", "Use the tools of AWS", "Sets up the tools of AWS for the EC2 and S3 APIs.")
	register(func() *definition {
		var name string
		var env, fresh bool
		return &definition{name: "aws credentials", usage: "[options]", agent: true, output: true,
			synopsis: "Print a profile for the tools of AWS",
			prose: "Prints a profile for ~/.aws/config with your access key for the project, and creates the key if " +
				"you have none. The profile has its secret. `openstack ec2 credentials delete KEY` ends a key.",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&name, "profile", "kilonova", "The `NAME` of the profile")
				set.BoolVar(&env, "env", false, "Print variables for a shell instead")
				set.BoolVar(&fresh, "new", false, "Create another key")
			},
			check: func() error {
				return usageIf(!profileName.MatchString(name),
					"invalid -profile %q (want letters, digits, dots, dashes and underscores)", name)
			},
			run: func(ctx context.Context, s *session, _ []string) error {
				p, err := s.awsProfile(ctx, fresh)
				if err != nil {
					return err
				}
				return s.print(p, func(w io.Writer) { p.write(w, name, env) })
			},
		}
	})
}

func (p awsProfile) write(w io.Writer, name string, env bool) {
	if env {
		variables := [][2]string{{"AWS_DEFAULT_REGION", p.Region}} // for boto3
		for _, s := range p.settings() {
			variables = append(variables, [2]string{s[1], s[2]})
		}
		fmt.Fprint(w, exports("AWS_PROFILE AWS_SESSION_TOKEN", variables))
		return
	}
	if name != "default" {
		name = "profile " + name
	}
	fmt.Fprintf(w, "[%s]\n", name)
	for _, s := range p.settings() {
		fmt.Fprintf(w, "%s = %s\n", s[0], s[2])
	}
}

func (s *session) awsProfile(ctx context.Context, fresh bool) (p awsProfile, err error) {
	l, err := s.login(ctx)
	if err != nil {
		return p, err
	}
	c, err := s.general.connect(ctx, l)
	if err != nil {
		return p, err
	}
	if p.EndpointURL, err = c.root(); err != nil {
		return p, err
	}
	var index api.Index
	_, err = c.provider.Request(ctx, http.MethodGet, p.EndpointURL+"/", &gophercloud.RequestOpts{JSONResponse: &index})
	if err != nil && !cloud.IsStatus(err, http.StatusNotFound) {
		return p, cloud.Explain(err)
	}
	if p.Region = index.AWSRegion; p.Region == "" {
		return p, fmt.Errorf("%s serves neither EC2 nor S3 (want server.ec2.enabled or server.s3.enabled)",
			p.EndpointURL)
	}
	if l.CAFile != "" {
		if p.CABundle, err = filepath.Abs(l.CAFile); err != nil {
			return p, err
		}
	}
	p.AccessKeyID, p.SecretAccessKey, err = c.accessKey(ctx, fresh)
	return p, err
}

// accessKey returns one of the user's keys for the project. It skips those of trusts, which have fewer rights.
func (c *connection) accessKey(ctx context.Context, fresh bool) (access, secret string, _ error) {
	in, err := c.identityAPI()
	if err != nil {
		return "", "", err
	}
	if in.project == "" {
		return "", "", errors.New("an access key needs a project (want OS_PROJECT_NAME)")
	}
	type key struct {
		Access, Secret string
		Project        string `json:"tenant_id"`
		Trust          string `json:"trust_id"`
	}
	var answer struct {
		Credentials []key
		Credential  key
	}
	path := "users/" + url.PathEscape(in.user.ID) + "/credentials/OS-EC2"
	if err := in.call(ctx, http.MethodGet, path, nil, &answer); err != nil {
		return "", "", err
	}
	for _, k := range answer.Credentials {
		if !fresh && k.Project == in.project && k.Trust == "" {
			return k.Access, k.Secret, nil
		}
	}
	err = in.call(ctx, http.MethodPost, path, object{"tenant_id": in.project}, &answer)
	return answer.Credential.Access, answer.Credential.Secret, err
}
