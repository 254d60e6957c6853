package agent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const aggregates = "os_compute_api:os-aggregates:index"

// opened reports whether the rules let readers list aggregates.
func opened(live *policy.Live) bool {
	reader := policy.Caller{Authenticated: true, UserID: "u", ProjectID: "p", Roles: []string{"reader"},
		Rules: live.Set()}
	return reader.Can(policy.Define(aggregates, policy.Admin), reader.Own())
}

func TestPolicyRules(t *testing.T) {
	t.Parallel()
	set, err := config.LoadPolicy("", false)
	require.NoError(t, err)
	defaults := map[string]string{}
	for _, r := range set.Rules() {
		defaults[r.Name] = r.Check
	}
	for name, check := range map[string]string{
		aggregates: policy.Admin, "os_compute_api:servers:create": policy.MemberOrAdmin,
		"os_compute_api:servers:show": policy.ReaderOrAdmin,
		"os_compute_api:limits":       policy.Anybody, "os_compute_api:limits:other_project": policy.Admin,
		"os_compute_api:os-keypairs:show":                      policy.SelfOrAdmin,
		"os_compute_api:os-lock-server:unlock:unlock_override": policy.Admin, "kilonova:all_projects": policy.Admin,
		"kilonova:metrics:show": "rule:context_is_admin or (role:reader and system_scope:all)",
		"project_member_api":    "role:member and project_id:%(project_id)s", "context_is_admin": "role:admin",
	} {
		require.Equal(t, check, defaults[name], name)
	}
}

// The agent applies a changed file without SIGHUP. It logs an invalid one once and keeps the old
// rules.
func TestPolicyFileIsFollowed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "policy.yaml")
	log := &journal{}
	write := func(text string) { // as editors do: the new file replaces the old one
		require.NoError(t, os.WriteFile(path+"~", []byte(text), 0o600))
		require.NoError(t, os.Rename(path+"~", path))
	}
	write("# nothing yet\n")
	k, err := newPolicyKeeper(path, false, hclog.New(&hclog.LoggerOptions{Output: log}))
	require.NoError(t, err)
	require.False(t, opened(k.live))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { k.run(ctx, time.Millisecond); close(done) }()
	defer func() { cancel(); <-done }()
	said := func(words string) {
		t.Helper()
		all := ""
		require.Eventually(t, func() bool { all += log.take(); return strings.Contains(all, words) }, timeout,
			time.Millisecond, words)
	}

	write(aggregates + ": rule:project_reader_or_admin\n")
	require.Eventually(t, func() bool { return opened(k.live) }, timeout, time.Millisecond)
	said("policy file reloaded")
	write(aggregates + ": rule:project_reader_or_admi\n")
	said("project_reader_or_admi")
	require.True(t, opened(k.live), "the old rules stay")
	require.NoError(t, os.Remove(path))
	said("no such file")
	require.True(t, opened(k.live))
	write(aggregates + ": '!'\n'os_compute_api:os-evacuated': '!'\n")
	said("os-evacuated")
	write("'os_compute_api:os-baremetal-nodes:show': '@'\ndefault: '!'\n")
	said("has no effect here")
	require.False(t, opened(k.live))
}

// SIGHUP reads the file again, and applies a changed name.
func TestPolicyFileAtSIGHUP(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	require.False(t, opened(r.policy.live))
	configtest.WriteFile(t, r.dir, "policy.yaml", aggregates+": '@'\n")
	conf := "server {\n policy_file = \"DIR/policy.yaml\"\n}\n"
	said := r.hangup(conf)
	require.Contains(t, said, "applied=server.policy_file\n")
	require.NotContains(t, said, "restart")
	require.True(t, opened(r.policy.live))

	configtest.WriteFile(t, r.dir, "policy.yaml", aggregates+": admin\n")
	_, err := config.Reload(r.flags, r.now)
	require.ErrorContains(t, err, "a.hcl:2,2: server.policy_file: "+r.dir+"/policy.yaml:1: rule "+aggregates+
		": invalid check \"admin\"")
	require.True(t, opened(r.policy.live), "what is wrong changes nothing")

	configtest.WriteFile(t, r.dir, "policy.yaml", aggregates+": '!'\n")
	require.Contains(t, r.hangup(conf), "applied=nothing")
	require.False(t, opened(r.policy.live))
	configtest.WriteFile(t, r.dir, "policy.yaml", aggregates+": '@'\n")
	require.Contains(t, r.hangup(``), "applied=server.policy_file\n")
	require.False(t, opened(r.policy.live), "the defaults hold again")
}

func TestLenientPolicyFile(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	configtest.WriteFile(t, r.dir, "policy.yaml", aggregates+": '@ or site_flag:True'\ncompute:start: '!'\n")
	said := r.hangup("server {\n policy_file = \"DIR/policy.yaml\"\n policy_lenient = true\n}\n")
	require.Contains(t, said, "server.policy_lenient")
	require.True(t, opened(r.policy.live))
	require.Len(t, r.policy.live.Set().Notes(), 2)
}
