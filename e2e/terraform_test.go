//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// terraform returns a function that runs OpenTofu in a new directory with a plan of testdata. It and the
// OpenStack provider are conda-forge's, which `scripts/deps/install services` puts into build/terraform.
func terraform(t *testing.T, a *agent, plan string, env ...string) func(args ...string) string {
	t.Helper()
	prefix, err := filepath.Abs("../build/terraform")
	require.NoError(t, err)
	program := filepath.Join(prefix, "bin", "tofu")
	testtool.Need(t, program)
	provider, _ := filepath.Glob(filepath.Join(prefix, "plugins", "*", "*", "openstack", "*", "*"))
	require.Len(t, provider, 1)
	settings := filepath.Join(t.TempDir(), "settings.tfrc") // with these, no registry is asked
	require.NoError(t, os.WriteFile(settings, fmt.Appendf(nil, `provider_installation {
		dev_overrides { "terraform-provider-openstack/openstack" = %q }
	}`, provider[0]), 0o600))
	dir := t.TempDir()
	text, err := os.ReadFile(filepath.Join("testdata", plan, "main.tf"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.tf"), text, 0o600))
	return func(args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "TF_CLI_CONFIG_FILE="+settings,
			"CHECKPOINT_DISABLE=1", "TF_IN_AUTOMATION=1", "TF_INPUT=0",
			"TF_VAR_auth_url="+a.url()+"/identity/v3", "TF_VAR_password=kilonova")
		cmd.Env = append(cmd.Env, env...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "terraform %s\n%s", strings.Join(args, " "), out)
		return string(out)
	}
}

// TestTerraform applies a configuration with users, roles, an image and an instance, checks that a
// second plan is empty, and destroys everything.
func TestTerraform(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake", "-hosts", "2")
	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, make([]byte, 1<<20), 0o600))
	run := terraform(t, a, "terraform", "TF_VAR_disk="+disk)
	run("validate", "-no-color")
	require.Contains(t, run("apply", "-auto-approve", "-no-color"), "Apply complete!")
	s := newStock(t, a, "kilonova-admin")
	require.Contains(t, s.run("server", "list", "--all-projects", "--project", "web"), "ACTIVE")
	// -detailed-exitcode returns 2 if there is a difference.
	require.Contains(t, run("plan", "-detailed-exitcode", "-no-color"), "No changes")
	require.Contains(t, run("destroy", "-auto-approve", "-no-color"), "Destroy complete!")
	require.NotContains(t, s.run("project", "list"), "web")
	require.NotContains(t, s.run("server", "list", "--all-projects"), "guest")
}

// TestTerraformNetworks does the same with networks, a router, security groups, a floating IP, and
// an instance that uses them.
func TestTerraformNetworks(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake", "-hosts", "2")
	s := newStock(t, a, "kilonova-admin")
	s.quick = true
	existing := func() (all string) {
		for _, kind := range []string{"network", "subnet", "port", "router", "floating ip", "security group",
			"security group rule", "server"} {
			all += s.run(append(strings.Fields(kind), "list", "-f", "value", "-c", "ID")...)
		}
		return all
	}
	before := existing()
	run := terraform(t, a, "terraform-network")
	require.Contains(t, run("apply", "-auto-approve", "-no-color"), "Apply complete!")
	require.Regexp(t, `web=10\.5\.0\.20, 172\.24\.4\.\d+`, s.run("server", "list"))
	require.Contains(t, run("plan", "-detailed-exitcode", "-no-color"), "No changes")
	require.Contains(t, run("destroy", "-auto-approve", "-no-color"), "Destroy complete!")
	require.Equal(t, before, existing())
}

// TestTerraformVolumes does the same with a quota and volumes, which it also grows in use.
func TestTerraformVolumes(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake", "-hosts", "2")
	s := newStock(t, a, "kilonova-admin")
	s.quick = true
	s.run("volume", "type", "create", "--property", "kilonova:copies=2", "double")
	s.run("volume", "create", "--size", "1", "seed")
	s.run("volume", "snapshot", "create", "--volume", "seed", "seed") // the provider has no such resource
	statuses := func() string { return s.run("volume", "list", "-f", "value", "-c", "Status", "-c", "Size") }
	run := terraform(t, a, "terraform-volume")
	require.Contains(t, run("apply", "-auto-approve", "-no-color"), "Apply complete!")
	require.Contains(t, run("plan", "-detailed-exitcode", "-no-color"), "No changes")
	require.Contains(t, run("apply", "-auto-approve", "-no-color", "-var", "size=2"), "2 changed")
	require.Equal(t, 3, strings.Count(statuses(), "in-use 2"))
	require.Contains(t, run("destroy", "-auto-approve", "-no-color"), "Destroy complete!")
	require.Equal(t, "available 1", strings.TrimSpace(statuses()))
}
