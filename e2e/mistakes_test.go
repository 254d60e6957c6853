//go:build e2e

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The first server is repaired and started with -bootstrap-expect 1 while it reaches no other one.
func TestRepairedFounderFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	servers, _, _ := in.followGuide(3, 0)
	for _, a := range servers[1:] { // both know that they have a vote
		in.await("operator raft list-peers -address https://"+a.ip+":4746", "yes", 3)
		awaitOutput(a, "this server may vote")
	}
	for _, a := range servers {
		a.kill()
	}
	in.run("mv " + in.first.dir + "/server/raft damaged")
	in.first.start()
	awaitOutput(in.first, "waiting for the leader of this server's cluster")
	for _, a := range servers[1:] {
		a.start()
	}
	in.await("operator raft check", "ok", 3)
	require.NotContains(t, in.first.out.String(), "founding a new cluster")
}

func TestRecoverRefusesWhileAnotherServerRuns(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	servers, _, _ := in.followGuide(2, 0)
	awaitOutput(servers[1], "this server may vote")
	servers[1].kill()
	command := "kilonova operator raft recover -server -bind " + servers[1].ip + " -data-dir " + servers[1].dir
	_, err := in.try(command)
	require.ErrorContains(t, err, in.first.ip+":4747 is running")
	in.first.kill()
	in.run(command)
}

func TestRestoreRefusesAnotherClustersSnapshot(t *testing.T) {
	t.Parallel()
	const snapshot = "KILONOVA_PASSPHRASE='a long passphrase' kilonova operator snapshot "
	other := newInstaller(t)
	other.followGuide(1, 0)
	other.run(snapshot + "save saved")
	g := newGuide(t, "Backup and restore")
	_, err := g.try(g.servers[0], snapshot+"restore "+other.dir+"/saved")
	require.ErrorContains(t, err, "of another cluster")
	g.run(g.servers[0], "kilonova instance status kept; "+snapshot+"restore -force "+other.dir+"/saved")
}

func TestSlipsKeepPasswordAndPassphrase(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	in.followGuide(1, 0)
	_, err := in.try(codeBlocks(t, operatingPage, "The first administrator")[0])
	require.ErrorContains(t, err, "already has an administrator")
	in.run("kilonova server members")

	create := codeBlocks(t, "website/docs/recovery.md", "Backup and restore")[0]
	passphrase := in.run(create + "cat passphrase")
	for _, slip := range []string{create, "kilonova operator snapshot save -passphrase-file passphrase ./passphrase"} {
		_, err = in.try(slip)
		require.Error(t, err, slip)
		require.Equal(t, passphrase, in.run("cat passphrase"))
	}
}
