package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent"
)

func TestCloudWideRolesNeedAFlag(t *testing.T) {
	newNetworkCloud(t)
	do(t, "project create shop")
	owner := do(t, "role create -t {{.id}} owner")
	do(t, "api PUT /identity/v3/roles/"+owner+"/implies/"+do(t, "role create -t {{.id}} deputy"))
	roles := strings.Fields(do(t, "role list -columns name,id"))
	idOf := func(name string) string { return roles[slices.Index(roles, name)+1] }
	do(t, "api PUT /identity/v3/roles/"+idOf("deputy")+"/implies/"+idOf("service"))
	create := func(args ...string) string {
		args = append([]string{"user", "create", "-password-stdin"}, args...)
		return runWith(t, t.Context(), "secret\n", args...).err
	}
	for _, role := range []string{"admin", "ADMIN", idOf("admin"), "service", "owner"} {
		require.Contains(t, refused(t, "role grant -project shop "+role+" admin"), "grant the role manager instead")
		require.Contains(t, create("-project", "shop", "-role", role, "alice"), "or add -whole-cloud")
	}
	require.NotContains(t, do(t, "user list"), "alice")
	require.NotContains(t, do(t, "role grants"), "shop")

	create("-project", "shop", "-role", "admin", "-whole-cloud", "alice")
	do(t, "role grant -project shop -whole-cloud service alice")
	do(t, "role grant -project shop manager alice")
	do(t, "role grant -project admin admin alice")
	require.Len(t, strings.Fields(do(t, "role grants -user alice -columns role")), 1+4)
	do(t, "role revoke -project shop admin alice")
}

func TestProjectsUsersRolesAndQuotas(t *testing.T) {
	newNetworkCloud(t)
	do(t, "project create -description retail shop")
	require.Contains(t, run(t, "user", "create", "alice").err, "want -password-stdin")
	r := runWith(t, t.Context(), "first one\r\n", "user", "create", "-project", "shop", "-password-stdin", "alice")
	require.Zero(t, r.code, r.err)
	do(t, "role create auditor")
	do(t, "role grant -project shop auditor alice admin")
	require.Regexp(t, `auditor +alice +- +shop`, do(t, "role grants -user alice"))
	do(t, "role revoke -project shop auditor alice")
	require.Equal(t, "Role\nmember", do(t, "role grants -project shop -user alice -columns role"))
	do(t, "role delete auditor")
	require.NotContains(t, do(t, "role list"), "auditor")
	require.Contains(t, do(t, "domain list"), "Default")

	require.Contains(t, run(t, "quota", "set", "shop", "cores=1", "nope=1").err, `unknown quota "nope"`)
	require.Contains(t, run(t, "quota", "set", "shop", "cores").err, "invalid quota")
	do(t, "quota set shop instances=1 gigabytes=7 router=-1")

	t.Run("as the user", func(t *testing.T) {
		t.Setenv("OS_USERNAME", "alice")
		t.Setenv("OS_PASSWORD", "first one")
		t.Setenv("OS_PROJECT_NAME", "shop")
		require.Equal(t, "Name\nshop", do(t, "project list -columns name"))
		do(t, "instance run -flavor 1 -image disk a")
		require.Regexp(t, `(?s)compute +instances +1 +1\n.*network +router +0 +-1\n.*volume +gigabytes +0 +7\n`,
			do(t, "quota list shop"))
		require.Equal(t, "alice", do(t, "user status alice -t {{.name}}"))
		require.Contains(t, refused(t, "user status admin"), "403")
		require.Contains(t, refused(t, "instance list -host h2"), "only for administrators")
		require.Contains(t, refused(t, "instance list -stale -host h1"), "only for administrators")
		require.Contains(t, refused(t, "quota set shop cores=99"), "403")
		r := runWith(t, t.Context(), "second one", "user", "password", "-password-stdin")
		require.Zero(t, r.code, r.err)
		require.Contains(t, refused(t, "quota list"), "401")
	})
	do(t, "quota reset shop")
	require.NotRegexp(t, `instances +1 +1\n|gigabytes +0 +7\n`, do(t, "quota list shop"))
	require.Zero(t, runWith(t, t.Context(), "third one", "user", "password", "-password-stdin", "alice").code)
	do(t, "user disable alice")
	require.Equal(t, "false", do(t, "user status ALICE -t {{.enabled}}"))
	do(t, "user delete alice")
	do(t, "project disable shop")
	do(t, "project delete -force shop")
	require.NotContains(t, do(t, "user list")+do(t, "project list"), "alice")
}

func TestResetSecretGoesOnlyToItsServer(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, agent.ResetSecretFile), []byte("secret"), 0o600))
	t.Setenv("KILONOVA_ADDR", "http://127.0.0.1:1")
	require.Contains(t, run(t, "identity", "reset-password", "-data-dir", dir).err, "want -address")
	require.Contains(t, run(t, "identity", "reset-password", "-data-dir", dir, "-cloud", "other").err, "no effect")
}

func TestProjectDeleteNamesWhatIsLeft(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "instance run -flavor 1 -image disk other")
	c.switchProject("shop")
	instance := do(t, "instance run -flavor 1 -image disk web -t {{.id}}")
	volume := do(t, "volume create -size 1 -detach data -t {{.id}}")
	t.Setenv("OS_PROJECT_NAME", "admin")
	require.Contains(t, refused(t, "project delete shop"),
		"-force):\n  instance web ("+instance+")\n  volume data ("+volume+")\n")
	require.NotRegexp(t, `\((deleted|stays)`, refused(t, "project delete shop"))
	do(t, "instance delete "+instance)
	require.NotContains(t, refused(t, "project delete shop"), "web")
	do(t, "project create empty")
	do(t, "project delete empty")
	require.Contains(t, notesOf(t, "project delete -keep-resources shop"), "volume (stays): data")
}
