package config

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
)

func TestGlanceProblems(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, c := range map[string]struct {
		text string
		want []string
	}{
		"nothing said": {`mode = "glance"`,
			[]string{`server.image.endpoint: invalid URL ""`, `server.image.auth_url: invalid URL ""`,
				"server.image.username: missing", "server.image.project: missing",
				"server.image.password_file: missing"}},
		"no mode": {`endpoint = "https://glance.example.org:9292"`,
			[]string{`server.image.endpoint: has no effect without server.image.mode = "glance"`}},
		"wrong fallbacks": {`mode = "glance"
			endpoint = "http://a"
			auth_url = "http://k"
			fallback_endpoints = ["http://b:92920", "http://u:secret@k"]`,
			[]string{"fallback_endpoints: invalid port 92920", `invalid URL "http://xxxxx@k"`,
				"username: missing", "project: missing", "password_file: missing"}},
		"query": {"mode = \"glance\"\nendpoint = \"http://a?x\"\nauth_url = \"http://k\"",
			[]string{`invalid URL "http://a?x"`, "username: missing", "project: missing", "password_file: missing"}},
		"wrong mode": {`mode = "s3"`, []string{`server.image.mode: invalid mode "s3"`}},
		"wrong values": {"mode = \"glance\"\nendpoint = \"glance\"\nauth_url = \"keystone\"\nusername = " +
			"\"u\"\nproject = \"p\"\npassword_file = \"DIR/none\"\nca_file = \"ca.pem\"",
			[]string{`invalid URL "glance"`, `invalid URL "keystone"`, "DIR/none: no such file",
				`invalid path "ca.pem"`}},
	} {
		path := configtest.WriteFile(t, dir, name+"/agent.hcl",
			"data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  image {\n"+c.text+
				"\n  }\n}")
		_, problems := load(t, "-config", path)
		text := strings.ReplaceAll(problems.Error(), dir, "DIR")
		for _, want := range c.want {
			require.Contains(t, text, want, name)
		}
	}
}

// Where tokens are a Keystone's, the user who checks them reads and writes images, too, unless
// another is named.
func TestGlanceBesideKeystone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	configtest.WriteFile(t, dir, "secret", "s3cret\n")
	configtest.WriteFile(t, dir, "other", "0ther\n")
	const text = `data_dir = "DIR/data"
server {
  enabled = true
  bootstrap_expect = 1
  identity {
    mode          = "keystone"
    auth_url      = "https://keystone.example.org/v3"
    username      = "kilonova"
    password_file = "DIR/secret"
    project       = "service"
    user_domain   = "Services"
  }
  image {
    mode     = "glance"
    endpoint = "https://glance.example.org:9292"
    OTHER
  }
}`
	conf, problems := load(t, "-config",
		configtest.WriteFile(t, dir, "same.hcl", strings.Replace(text, "OTHER", "", 1)))
	require.Empty(t, problems)
	require.Equal(t, External{Endpoint: "https://glance.example.org:9292",
		AuthURL: "https://keystone.example.org/v3", Username: "kilonova", Password: "s3cret", UserDomain: "Services",
		Project: "service", ProjectDomain: "Default"}, conf.Server.Image.External)
	conf, problems = load(t, "-config", configtest.WriteFile(t, dir, "other.hcl",
		strings.Replace(text, "OTHER", `username = "images"
    password_file = "DIR/other"`, 1)))
	require.Empty(t, problems)
	require.Equal(t, [2]string{"images", "0ther"}, [2]string{
		conf.Server.Image.Username, conf.Server.Image.Password})
	_, problems = load(t, "-config", configtest.WriteFile(t, dir, "half.hcl",
		strings.Replace(text, "OTHER", `username = "images"`, 1)))
	require.ErrorContains(t, problems, "server.image.password_file: missing", "not another user's password")
}
