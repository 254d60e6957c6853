package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

func TestRunMany(t *testing.T) {
	c := newNetworkCloud(t)
	const line = "instance run -flavor 1 -image disk "
	do(t, line+"other")
	require.Contains(t, do(t, line+"-count 3 -dry-run web"), "3 of 3")
	require.Regexp(t, `^\S+  web-1  ACTIVE\n\S+  web-2  ACTIVE\n\S+  web-3  ACTIVE$`,
		do(t, line+"-count 3 -tag a -tag b web"))
	require.Contains(t, refused(t, line+"-count 500 many"), "Quota exceeded")
	tagged := 0
	for i := range instances.AllInstances(c.core.Stale()) {
		if i.Name != "other" {
			require.Equal(t, []string{"a", "b"}, i.Tags)
			tagged++
		}
	}
	require.Equal(t, 3, tagged)
	require.Regexp(t, `(?s)^\[.*"db-1".*"db-2"`, do(t, line+"-count 2 -detach -json db"))
	require.Equal(t, 2, run(t, "instance", "run", "-count", "0", "none").code)

	do(t, "host disable h1")
	require.Regexp(t, `(?s)build of instance .*build of instance `, refused(t, line+"-count 2 lost"))
}
