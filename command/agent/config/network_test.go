package config

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
)

func TestNeutronProblems(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, c := range map[string]struct {
		text string
		want []string
	}{
		"nothing said": {`mode = "neutron"`, []string{`server.network.endpoint: invalid URL ""`,
			"server.network.username: missing", "server.network.password_file: missing"}},
		"no mode": {`endpoint = "https://neutron.example.org:9696"`,
			[]string{`server.network.endpoint: has no effect without server.network.mode = "neutron"`}},
		"secret without mode": {`metadata_secret_file = "DIR/secret"`,
			[]string{"server.network.metadata_secret_file: has no effect"}},
		"wrong mode": {`mode = "ovn"`, []string{`server.network.mode: invalid mode "ovn"`}},
	} {
		path := configtest.WriteFile(t, dir, name+"/agent.hcl",
			"data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  network {\n"+c.text+
				"\n  }\n}")
		_, problems := load(t, "-config", path)
		for _, want := range c.want {
			require.ErrorContains(t, problems, want, name)
		}
	}
}
