package cloud

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/config/clouds"
)

// settings are the credentials and options of one cloud, from clouds.yaml or the environment.
type settings struct {
	origin string            // for messages
	values map[string]string // by the keys of clouds.yaml, with underscores
}

const fromEnvironment = "the environment"

// environmentSettings returns the variables of an openrc file.
func environmentSettings() (*settings, error) {
	c := &settings{origin: fromEnvironment, values: map[string]string{}}
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(variable, "=")
		if key, ok := strings.CutPrefix(name, "OS_"); ok {
			if strings.HasSuffix(value, "\r") {
				return nil, fmt.Errorf("$%s ends with a carriage return: the openrc file has Windows line ends "+
					"(want to remove them with dos2unix, and to read the file again)", name)
			}
			c.values[strings.ToLower(key)] = value
		}
	}
	return c, nil
}

// get returns the first of the settings that is not empty.
func (c *settings) get(keys ...string) (value string) {
	for _, key := range keys {
		value = cmp.Or(value, c.values[key])
	}
	return value
}

// spelled returns a key as the user writes it.
func (c *settings) spelled(key string) string {
	return pick(c.origin == fromEnvironment, "$OS_"+strings.ToUpper(key), key)
}

func (c *settings) lacks(key string) error {
	return fmt.Errorf("%s has no %s", c.origin, c.spelled(key))
}

// domain returns the id or else the name of the domain of "user" or "project".
func (c *settings) domain(of string) (id, name string) {
	for _, prefix := range []string{of + "_", ""} {
		id, name = c.get(prefix+"domain_id"), c.get(prefix+"domain_name")
		if id != "" || name != "" {
			return id, pick(id == "", name, "")
		}
	}
	return cmp.Or(c.get("default_domain", "default_domain_id"), "default"), ""
}

// authOptions returns the credentials. A password may still be missing. Where the settings have both
// an id and a name, the id counts, as in openstackclient.
func (c *settings) authOptions() (gophercloud.AuthOptions, error) {
	a := gophercloud.AuthOptions{IdentityEndpoint: strings.TrimSpace(c.get("auth_url")), UserID: c.get("user_id"),
		Scope: c.scope(), AllowReauth: true}
	if _, err := ParseAddress(a.IdentityEndpoint); err != nil && a.IdentityEndpoint != "" {
		return a, fmt.Errorf("%s has the invalid %s %q (want a URL, for example %s/identity/v3)", c.origin,
			c.spelled("auth_url"), a.IdentityEndpoint, DefaultAddress)
	}
	if a.UserID == "" {
		a.Username = c.get("username", "user_name")
		a.DomainID, a.DomainName = c.domain("user")
	}
	kind, token := strings.TrimPrefix(c.get("auth_type", "auth_plugin"), "v3"), c.get("token", "auth_token")
	switch secret := c.get("application_credential_secret"); {
	case kind == "applicationcredential", kind == "" && secret != "" && c.get("password") == "":
		a.ApplicationCredentialID, a.ApplicationCredentialSecret = c.get("application_credential_id"), secret
		a.ApplicationCredentialName, a.Scope = c.get("application_credential_name"), nil
		if secret == "" {
			return a, c.lacks("application_credential_secret")
		}
	case kind == "token", kind == "" && token != "" && c.get("password") == "":
		if token == "" {
			return a, c.lacks("token")
		}
		a = gophercloud.AuthOptions{IdentityEndpoint: a.IdentityEndpoint, TokenID: token, Scope: a.Scope}
	case kind != "" && kind != "password":
		return a, fmt.Errorf("%s has the %s %q (want password, token or v3applicationcredential)", c.origin,
			c.spelled("auth_type"), c.get("auth_type", "auth_plugin"))
	case a.UserID == "" && a.Username == "":
		return a, c.lacks("username")
	default:
		a.Password = c.get("password")
	}
	return a, nil
}

func (c *settings) scope() *gophercloud.AuthScope {
	scope := &gophercloud.AuthScope{}
	switch id, name := c.get("project_id", "tenant_id"), c.get("project_name", "tenant_name"); {
	case c.get("trust_id") != "":
		scope.TrustID = c.get("trust_id")
	case c.get("system_scope") != "":
		scope.System = true
	case id != "":
		scope.ProjectID = id
	case name != "":
		scope.ProjectName = name
		scope.DomainID, scope.DomainName = c.domain("project")
	case c.get("domain_id") != "":
		scope.DomainID = c.get("domain_id")
	case c.get("domain_name") != "":
		scope.DomainName = c.get("domain_name")
	default:
		return nil
	}
	return scope
}

// booleans has the spellings of YAML 1.1, which openstackclient reads.
var booleans = map[string]bool{"true": true, "yes": true, "on": true, "1": true,
	"false": false, "no": false, "off": false, "0": false}

// transport returns a login without credentials: the choice of endpoints and the settings of TLS.
// Options come before variables, and those before the file.
func (c *settings) transport(o Options) (*Login, error) {
	verify, isBoolean := booleans[strings.ToLower(cmp.Or(c.get("verify"), "true"))]
	verify = (verify || !isBoolean) && !booleans[strings.ToLower(c.get("insecure"))] && !o.Insecure
	caFile := cmp.Or(o.CAFile, os.Getenv("OS_CACERT"), c.get("cacert"), pick(isBoolean, "", c.get("verify")))
	text, _ := json.Marshal(clouds.Clouds{Clouds: map[string]clouds.Cloud{"it": {AuthInfo: &clouds.AuthInfo{},
		RegionName: c.get("region_name", "regions"), Interface: c.get("endpoint_type", "interface"), Verify: &verify,
		ClientCertFile: c.get("cert"), ClientKeyFile: c.get("key")}}})
	_, endpoint, config, err := clouds.Parse(clouds.WithCloudName("it"), clouds.WithCloudsYAML(bytes.NewReader(text)),
		clouds.WithCACertPath(caFile))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.origin, err)
	}
	return &Login{Endpoint: endpoint, CAFile: caFile, tls: config, options: o}, nil
}

func pick[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

func commas(words []string) string { return strings.Join(words, ", ") }
