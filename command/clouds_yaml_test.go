package command

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFormsOfCloudsYAML(t *testing.T) {
	c := newCloud(t)
	c.login()
	clearEnvironment(t)
	const auth = "    auth:\n      auth_url: URL\n      username: admin\n      password: secret\n      " +
		"project_name: admin\n"
	const plain = "clouds:\n  c:\n" + auth
	const domains = "      user_domain_name: Default\n      project_domain_name: Default\n"
	without := func(line string) string { return strings.Replace(plain, "      "+line+"\n", "", 1) }
	try := func(files ...string) result {
		t.Chdir(t.TempDir())
		for i := 0; i < len(files); i += 2 {
			text := strings.ReplaceAll(files[i+1], "URL", c.url+"/identity/v3")
			require.NoError(t, os.WriteFile(files[i], []byte(text), 0o600))
		}
		return run(t, "flavor", "list", "-cloud", "c")
	}
	const name = "clouds.yaml"
	for _, files := range [][]string{
		{name, "clouds:\n  c: {auth: 7}\n  c:\n" + auth + "      password: secret\n"},
		{name, plain}, {"clouds.yml", plain + domains},
		{name, "\ufeff# mine\r\n---\r\n" + strings.ReplaceAll(plain, "\n", " # x\r\n")},
		{"clouds.json", "{\n\t\"clouds\": {\"c\": {\"auth\": {\"auth_url\": \"URL\", \"username\": \"admin\",\n" +
			"\t\t\"password\": \"secret\", \"tenant_name\": \"admin\"}}}\n}"},
		{name, plain + domains + "      user_domain_id: default\n      project_domain_id: default\n"},
		{name, plain + strings.ReplaceAll(domains, "      ", "    ")},
		{name, strings.ReplaceAll(plain+domains, "_", "-")},
		{name, plain + "    verify: \"false\"\n    identity_api_version: 3\n    regions: [{name: RegionOne}]\n"},
		{name, plain + "  other:\n    verify: /absent.pem\n    auth: 7\n"},
		{name, "base: &base\n" + auth + "clouds:\n  c:\n    <<: *base\n    auth_type: v3password\n"},
		{name, without("password: secret"), "secure.yml", "clouds: {c: {auth: {password: secret}}}"},
		{name, without("auth_url: URL") + "    profile: p\n", "clouds-public.yaml",
			"public-clouds: {p: {auth: {auth_url: 'URL'}}}"},
	} {
		r := try(files...)
		require.Zero(t, r.code, "%q: %s", files, r.err)
	}
	for text, cause := range map[string]string{
		"":                            `in clouds.yaml (it has no clouds`,
		"clouds:\n\tc: {}":            "clouds.yaml: line 2: found character that cannot start any token (want spaces",
		"clouds: {a: {}, b: {}}":      "in clouds.yaml (want one of a, b)",
		"clouds: {c: {auth: secret}}": "clouds.yaml: line 1: auth is a single value",
		without("auth_url: URL"):      `cloud "c" in clouds.yaml has no auth_url`,
		without("username: admin"):    "has no username",
		without("password: secret"):   "has no password, and stdin is no terminal",
		strings.Replace(plain, "URL", "host:5000", 1):         `invalid auth_url "host:5000"`,
		plain + "    region_name: Mars\n":                     `no region "Mars" (want RegionOne`,
		plain + "    auth_type: v3oidcpassword\n":             `auth_type "v3oidcpassword"`,
		plain + "    verify: absent.pem\n":                    "absent.pem: no such file",
		plain + "      password: last\n":                      "401",
		plain + "    compute_endpoint_override: URL/absent\n": "404",
		plain + "    compute_endpoint_override: nova\n":       `invalid compute_endpoint_override "nova"`,
	} {
		r := try(name, text)
		require.Equal(t, ExitFailed, r.code, text)
		require.Contains(t, r.err, cause)
		require.NotContains(t, r.err, "secret")
	}
	t.Setenv("OS_PASSWORD", "secret")
	require.Zero(t, try(name, without("password: secret")).code)
	require.Equal(t, ExitUsage, run(t, "flavor", "list", "-cloud=").code)
	require.Contains(t, refused(t, "identity bootstrap -secret-file clouds.yaml -cloud absent"), `"absent" not found`)
}

func TestFormsOfOpenrc(t *testing.T) {
	newCloud(t).login()
	t.Setenv("OS_USER_DOMAIN_ID", "default")
	t.Setenv("OS_PROJECT_DOMAIN_ID", "default")
	t.Setenv("OS_PROJECT_NAME", "")
	t.Setenv("OS_TENANT_NAME", "admin")
	do(t, "flavor list")
	require.Contains(t, run(t, "openrc", "-region", "west").out, "OS_REGION_NAME='west'")

	conn, err := (&session{}).connect(t.Context())
	require.NoError(t, err)
	defer conn.provider.HTTPClient.CloseIdleConnections()
	t.Setenv("OS_AUTH_TYPE", "token")
	require.Contains(t, refused(t, "flavor list"), "the environment has no $OS_TOKEN")
	t.Setenv("OS_TOKEN", conn.provider.Token())
	do(t, "flavor list")

	var made struct {
		Credential struct{ ID, Secret string } `json:"application_credential"`
	}
	t.Setenv("OS_AUTH_TYPE", "")
	r := runWith(t, t.Context(), `{"application_credential": {"name": "ci"}}`, "api", "POST", "-body", "-",
		"/identity/v3/users/"+conn.token().User.ID+"/application_credentials")
	require.NoError(t, json.Unmarshal([]byte(r.out), &made), r.err)
	t.Setenv("OS_AUTH_TYPE", "v3applicationcredential")
	t.Setenv("OS_APPLICATION_CREDENTIAL_ID", made.Credential.ID)
	t.Setenv("OS_APPLICATION_CREDENTIAL_SECRET", made.Credential.Secret)
	do(t, "flavor list")

	t.Setenv("OS_AUTH_URL", os.Getenv("OS_AUTH_URL")+"\r")
	require.Contains(t, refused(t, "flavor list"), "$OS_AUTH_URL ends with a carriage return")
}

func TestEndpointOverrides(t *testing.T) {
	c := newCloud(t)
	c.login()
	t.Setenv("KILONOVA_ADDR", "")
	t.Setenv("OS_REGION_NAME", "Mars") // no endpoint of the catalog matches
	for _, o := range [][3]string{{"COMPUTE", "/compute", "server-group"}, {"COMPUTE", "/compute/v2.1/", "flavor"},
		{"IMAGE", "/image", "image"}, {"NETWORK", "/network/", "network"}, {"IDENTITY", "/identity/v3", "user"},
		{"BLOCK_STORAGE", "/volume/v3/%(project_id)s", "volume snapshot"}} {
		t.Setenv("OS_"+o[0]+"_ENDPOINT_OVERRIDE", c.url+o[1])
		do(t, o[2]+" list")
	}
	require.Contains(t, refused(t, "flavor list -address "+c.url), "Mars")
}
