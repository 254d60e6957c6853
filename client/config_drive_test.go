package client

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

var secretKey = nomadlike.SecretKey("test")

func (n *node) drives() string { return filepath.Join(n.dir, "config-drives") }

func newPairWithDrive(t *testing.T) *pair {
	w := steadyWorld(t)
	w.password = "first-s3cret"
	return newPairIn(w)
}

// drive returns the config drive on a host, after the other one has removed its own.
func (p *pair) drive(here, other *node) []byte {
	p.t.Helper()
	p.noDrives(other)
	drive, err := os.ReadFile(filepath.Join(here.drives(), string(p.id)))
	require.NoError(p.t, err)
	return drive
}

func (p *pair) noDrives(n *node) {
	p.t.Helper()
	eventually(p.t, "no config drive is left on "+n.name, func() bool {
		left, _ := os.ReadDir(n.drives())
		return len(left) == 0
	})
}

// A guest may have its drive mounted while it moves, so not one byte may change.
func TestConfigDriveMovesWithTheGuest(t *testing.T) {
	t.Parallel()
	p := newPairWithDrive(t)
	first := p.drive(p.source, p.dest)
	require.True(t, bytes.Contains(first, []byte(`"admin_pass":"first-s3cret"`)))

	p.done(instances.OpResize)
	p.done(instances.OpRevertResize)
	require.True(t, bytes.Equal(first, p.drive(p.source, p.dest)), "after a reverted resize")
	p.done(instances.OpLiveMigrate)
	require.True(t, bytes.Equal(first, p.drive(p.dest, p.source)), "after a live migration")
	p.done(instances.OpResize)
	p.done(instances.OpConfirmResize)
	require.True(t, bytes.Equal(first, p.drive(p.source, p.dest)), "after a resize")

	require.NoError(t, os.RemoveAll(p.source.drives()))
	p.done(instances.OpLiveMigrate)
	require.True(t, bytes.Contains(p.drive(p.dest, p.source), []byte(p.id)), "a lost drive is written again")
	p.finish(p.operate(p.id, instances.OpDelete))
	p.noDrives(p.dest)
}

func TestRebuildWritesANewConfigDrive(t *testing.T) {
	t.Parallel()
	p := newPairWithDrive(t)
	op := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: p.id, ProjectID: "p",
		Kind: instances.OpRebuild}
	op.Args.SealedSecret = secretKey.Seal(op.ID, "second-s3cret")
	_, err := commands.OperationCreate.Propose(callContext(t), p.srv, &instances.OperationCreateRequest{Operation: op,
		Rebuild: &instances.InstanceRebuild{SetUserData: true, UserData: []byte("new user data")},
		Now:     structs.TimeOf(time.Now())})
	require.NoError(t, err)
	require.Equal(t, instances.OpSucceeded, p.finish(op.ID).Status)
	drive := p.drive(p.source, p.dest)
	for text, want := range map[string]bool{"second-s3cret": true, "new user data": true, "first-s3cret": false} {
		require.Equal(t, want, bytes.Contains(drive, []byte(text)), text)
	}
	require.Zero(t, p.agents[p.source].log.count("s3cret"))
}

func TestRescueHasAConfigDriveOfItsOwn(t *testing.T) {
	t.Parallel()
	p := newPairWithDrive(t)
	first := p.drive(p.source, p.dest)
	op := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: p.id, ProjectID: "p",
		Kind: instances.OpRescue}
	op.Args.SealedSecret = secretKey.Seal(op.ID, "rescue-s3cret")
	_, err := commands.OperationCreate.Propose(callContext(t), p.srv, &instances.OperationCreateRequest{Operation: op,
		Now: structs.TimeOf(time.Now())})
	require.NoError(t, err)
	require.Equal(t, instances.OpSucceeded, p.finish(op.ID).Status)
	path := filepath.Join(p.source.drives(), string(p.id)+rescueSuffix)
	drive, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Contains(drive, []byte("rescue-s3cret")))
	p.done(instances.OpUnrescue)
	require.NoFileExists(t, path)
	require.True(t, bytes.Equal(first, p.drive(p.source, p.dest)))
}

func TestConfigDriveIsSentOnlyForItsMigration(t *testing.T) {
	t.Parallel()
	p := newPairWithDrive(t)
	source := p.agents[p.source]
	fetch := func(m structs.MigrationID) error {
		return p.agents[p.dest].c.fetchDisks(callContext(t), source.rpc.Addr().String(), instances.DisksRequest{
			HostID: p.source.id, InstanceID: p.id, MigrationID: m, ConfigDrive: true}, t.TempDir())
	}
	require.Equal(t, structs.KindNotFound, structs.KindOf(fetch("")))
	require.NoError(t, configDrives{source.hosts[p.source.id]}.Offer(p.id, "one"))
	require.Equal(t, structs.KindNotFound, structs.KindOf(fetch("other")))
	require.NoError(t, fetch("one"))
}
