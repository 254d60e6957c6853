//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// terraform returns a function that runs terraform in a new directory with a plan of testdata. The
// test is skipped without terraform unless KILONOVA_TEST_TERRAFORM=1.
func terraform(t *testing.T, a *agent, plan string, env ...string) func(args ...string) string {
	t.Helper()
	program, err := exec.LookPath("terraform")
	if err != nil {
		if os.Getenv("KILONOVA_TEST_TERRAFORM") != "" {
			t.Fatal("terraform is missing: https://developer.hashicorp.com/terraform/install")
		}
		t.Skip("terraform is missing: https://developer.hashicorp.com/terraform/install")
	}
	provider, err := terraformProvider()
	require.NoError(t, err)
	dir := t.TempDir()
	text, err := os.ReadFile(filepath.Join("testdata", plan, "main.tf"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.tf"), text, 0o600))
	return func(args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "TF_CLI_CONFIG_FILE="+filepath.Join(provider, "terraform.rc"),
			"CHECKPOINT_DISABLE=1", "TF_IN_AUTOMATION=1", "TF_INPUT=0",
			"TF_VAR_auth_url="+a.url()+"/identity/v3", "TF_VAR_password=kilonova")
		cmd.Env = append(cmd.Env, env...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "terraform %s\n%s", strings.Join(args, " "), out)
		return string(out)
	}
}

// terraformProvider builds the provider once and returns its directory.
var terraformProvider = sync.OnceValues(func() (string, error) {
	dir, err := filepath.Abs("../build/terraform")
	if err != nil {
		return "", err
	}
	if out, err := exec.Command("../scripts/terraform/provider", dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the provider: %w\n%s", err, out)
	}
	return dir, nil
})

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

// TestTerraformVolumes does the same with a type, a quota and volumes, which it also grows in use.
func TestTerraformVolumes(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake", "-hosts", "2")
	s := newStock(t, a, "kilonova-admin")
	s.quick = true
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
