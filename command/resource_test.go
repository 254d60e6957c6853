package command

import (
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

func TestFlavors(t *testing.T) {
	newNetworkCloud(t)
	require.Contains(t, run(t, "flavor", "create", "big").err, "missing -memory and -disk")
	do(t, "flavor create -vcpus 2 -memory 512 -disk 2 -spec k=a big")
	ok(t, "2 512 true a", "flavor", "status", "big", "-t", "{{.vcpus}} {{.memory_mib}} {{.public}} {{.extra_specs.k}}")
	do(t, "project create shop")
	require.Contains(t, refused(t, "flavor create -memory 1 -disk 1 -project none own"), "no project")
	do(t, "flavor create -memory 1 -disk 1 -id 7 -project shop own")
	require.Regexp(t, `\n7 +own +1 +1 +1 +no`, do(t, "flavor list -all-projects"))
	require.Regexp(t, `Memory MiB += 1\n`, do(t, "flavor status own"))

	r := run(t, "flavor", "delete", "big", "absent", "own", "7")
	require.Equal(t, ExitFailed, r.code)
	require.Regexp(t, `^Error: no flavor .*"absent".*\nDeleted: flavor big .*\nDeleted: flavor own \(7\).\n$`, r.err)
	require.Equal(t, "Name\nm1.tiny", do(t, "flavor list -all-projects -columns name"))
}

func TestNamesAndPrefixes(t *testing.T) {
	image := newNetworkCloud(t).upload("in:a,b")
	for _, asked := range []string{"in:a,b", strings.ToUpper(image), strings.ToUpper(image[:8])} {
		require.Equal(t, image, do(t, "image status "+asked+" -t {{.id}}"))
		do(t, "instance run -dry-run -flavor 1 -image "+asked+" a")
	}
	for _, id := range []string{"abcd-1", "abcd-2", "db00"} {
		do(t, "flavor create -memory 1 -disk 1 -id "+id+" of-"+id)
	}
	require.Contains(t, refused(t, "flavor delete abcd"), "(want one of the ids abcd-1, abcd-2)")
	require.Contains(t, refused(t, "flavor delete db"), "no flavor")
	do(t, "flavor create -memory 1 -disk 1 -id db0123456 other")
	require.Contains(t, refused(t, "flavor delete db01"), "give 6 characters")
	do(t, "flavor delete db0123")
	for _, name := range []string{"detail", "..", "a/b?c"} {
		require.Contains(t, refused(t, "flavor delete "+name), "no flavor")
	}
	do(t, "flavor create -memory 1 -disk 1 -id 9 abcd")
	require.Equal(t, "9", do(t, "flavor status abcd -t {{.id}}"), "a name comes before a prefix")

	id := do(t, "instance run -flavor 1 -image disk a -t {{.id}}")
	require.Equal(t, "a", do(t, "instance status "+id[:4]+" -t {{.name}}"))
	do(t, "instance run -flavor 1 -image disk a")
	require.Contains(t, refused(t, "instance status a"), id)

	require.Empty(t, run(t, "network", "create", "-cidr", "10.1.0.0/24", "web").err)
	require.Contains(t, run(t, "network", "create", "-cidr", "10.2.0.0/24", "web").err, `2 networks are named "web"`)
}

func TestListsHaveAllPages(t *testing.T) {
	c := newNetworkCloud(t)
	c.upload("second")
	do(t, "flavor create -memory 1 -disk 1 second")
	conn, err := (&session{}).connect(t.Context())
	require.NoError(t, err)
	defer conn.provider.HTTPClient.CloseIdleConnections()
	for _, r := range []*resource{imageResource, flavorResource} {
		in, err := r.api(conn)
		require.NoError(t, err)
		items, err := r.list(t.Context(), in, url.Values{"limit": {"1"}}, true)
		require.NoError(t, err)
		require.Len(t, items, 2, r.noun)
	}
}

func TestColumnsAndTemplates(t *testing.T) {
	newNetworkCloud(t)
	require.Equal(t, "Memory MiB  Swap MiB  Name\n128         0         m1.tiny",
		do(t, "flavor list -columns memory_mib,swap_mib,Name"))
	require.Equal(t, "Name  Key name", do(t, "instance list -columns name,key_name"))
	require.Contains(t, do(t, "security-group list -columns lets-in,name"), "Lets in")
	r := run(t, "instance", "list", "-columns", "nope")
	require.Equal(t, ExitUsage, r.code)
	require.Regexp(t, `unknown column "nope" .*key_name`, r.err)
	require.Contains(t, refused(t, "flavor status 1 -t {{.nope}}"), `no key "nope"`)
	do(t, "instance run -flavor 1 -image disk a -t {{.power_reason}}") // left out if empty
}

func TestNamesCannotControlTheTerminal(t *testing.T) {
	newNetworkCloud(t)
	const name = "red\x1b[31m\u009b2J\u202ex\u2066"
	for _, line := range []string{"network create -cidr 10.1.0.0/24 NAME", "security-group create NAME",
		"security-group allow -all NAME", "network list", "network list -json", "network list -columns name,mtu",
		"security-group list", "network delete NAMEx", "network delete NAME",
		"security-group delete NAME"} {
		r := run(t, strings.Fields(strings.ReplaceAll(line, "NAME", name))...)
		require.Contains(t, r.out+r.err, "red", line)
		require.False(t, strings.ContainsAny(r.out+r.err, "\x1b\u009b\u202e\u2066"), "%s: %q", line, r)
	}
}

func TestFailedTemplateKeepsTheResult(t *testing.T) {
	newCloud(t).login()
	r := run(t, "project", "create", "shop", "-t", "{{.nope}}")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.out, `"name": "shop"`)
	for _, template := range []string{"{{.nope}}", "{{json .nope}}", "{{.password.nope}}"} {
		var out strings.Builder
		s := &session{Env: Env{Out: &out}, output: outputFlags{template: template}}
		require.NoError(t, s.output.check())
		require.NoError(t, s.protectOutput())
		require.ErrorContains(t, s.print(api.Administrator{Password: "new one"}, nil), "nope")
		require.Contains(t, out.String(), "new one")
	}
}
