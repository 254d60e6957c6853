package conformance

import (
	"errors"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func checkLiveMigration(s *session) {
	if !s.has("LiveMigrate") {
		return
	}
	peer := newSessionFor(s.tester, s.tb, s.h.Peer(s.tb))
	spec := s.create(true)
	id := spec.InstanceID
	peer.made = append(peer.made, id)
	require.ErrorIs(s, s.d.AbortMigration(s.call(), again(spec)), driver.ErrConflict, "AbortMigration without one")

	req := s.prepareMigration(peer, spec)
	peer.requireGone(spec, "a guest that is only prepared")
	for range 2 {
		require.NoError(s, peer.d.RollbackMigration(s.call(), req))
	}
	peer.requireGone(spec, "a guest whose migration was rolled back")
	require.Equal(s, driver.PowerRunning, s.inspect(id).Power)

	s.migrate(peer, spec, driver.PowerRunning)
	if peer.has("Pause") {
		require.NoError(s, peer.d.Pause(s.call(), again(spec)))
		peer.migrate(s, spec, driver.PowerPaused)
		peer = s
	}
	require.NoError(s, peer.d.Reboot(s.call(), rebootReq(again(spec), driver.RebootHard, 0)), "the guest is permanent")
	peer.wantPower(id, driver.PowerRunning)
}

// prepareMigration does the steps before the transfer, at the guest's next generation.
func (s *session) prepareMigration(to *session, spec *driver.InstanceSpec) *driver.MigrateRequest {
	s.Helper()
	spec.Generation++
	moved := present(spec)
	req := &driver.MigrateRequest{InstanceRef: moved.InstanceRef, Spec: moved, Destination: to.h.Address,
		BlockMigration: true}
	check, err := to.d.CheckMigrateDestination(s.call(), req)
	require.NoError(s, err)
	require.True(s, check.OK, "CheckMigrateDestination: %s", check.Reason)
	req.CheckData = check.Data
	check, err = s.d.CheckMigrateSource(s.call(), req)
	require.NoError(s, err)
	require.True(s, check.OK, "CheckMigrateSource: %s", check.Reason)
	req.CheckData = check.Data
	caps, err := to.d.Capabilities(s.call())
	require.NoError(s, err)
	prepare := *req
	if caps.MigrationNeedsImage {
		prepare.Spec = new(*moved)
		prepare.Spec.Image = spec.Image
	}
	for range 2 {
		require.NoError(s, to.d.PrepareMigration(s.call(), &prepare))
	}
	return req
}

// liveMigrate makes one call of LiveMigrate. It returns the call's error, or the failure that its last
// progress names.
func (s *session) liveMigrate(req *driver.MigrateRequest) error {
	s.Helper()
	progress, err := s.d.LiveMigrate(s.call(), req)
	if err != nil {
		return err
	}
	last := &driver.MigrateProgress{}
	for p := range progress {
		last = p
	}
	require.True(s, last.Done, "the last progress has Done")
	if last.Err != "" {
		return errors.New(last.Err)
	}
	return nil
}

// transfer prepares and runs migrations until the guest has left, and returns the request of the last.
func (s *session) transfer(to *session, spec *driver.InstanceSpec) *driver.MigrateRequest {
	s.Helper()
	for left := s.h.Repeat; ; left-- {
		req := s.prepareMigration(to, spec)
		err := s.liveMigrate(req)
		var refused *driver.Error
		for ; left > 0 && errors.As(err, &refused) && refused.Retryable; left-- {
			err = s.liveMigrate(req)
		}
		if err == nil {
			return req
		}
		if _, gone := s.d.Inspect(s.call(), spec.InstanceID); s.h.Repeat > 0 && errors.Is(gone, driver.ErrNotFound) {
			return req // only the answer was lost
		}
		if left <= 0 || !driver.Retryable(err) {
			require.NoError(s, err, "LiveMigrate")
		}
		require.NoError(s, to.d.RollbackMigration(s.call(), req), "RollbackMigration after: %v", err)
	}
}

// migrate moves a guest, which must have the power state before and after.
func (s *session) migrate(to *session, spec *driver.InstanceSpec, power driver.PowerState) {
	s.Helper()
	req := s.transfer(to, spec)
	s.requireGone(spec, "a guest that has left")
	_, err := s.d.LiveMigrate(s.call(), req)
	for left := s.h.Repeat; left > 0 && driver.Retryable(err); left-- {
		_, err = s.d.LiveMigrate(s.call(), req)
	}
	require.ErrorIs(s, err, driver.ErrNotFound, "a repetition of LiveMigrate")
	to.restart()
	require.ErrorIs(s, to.d.RollbackMigration(s.call(), req), driver.ErrConflict, "a guest that has arrived is kept")
	for range 2 {
		require.NoError(s, to.d.FinishMigration(s.call(), req))
		require.Equal(s, power, to.inspect(spec.InstanceID).Power)
	}
	check, err := to.d.CheckMigrateDestination(s.call(), req)
	require.NoError(s, err)
	require.False(s, check.OK, "a host that has the guest is no destination")
}

func (s *session) requireGone(spec *driver.InstanceSpec, what string) {
	s.Helper()
	_, err := s.d.Inspect(s.call(), spec.InstanceID)
	require.ErrorIs(s, err, driver.ErrNotFound, "Inspect of %s", what)
	_, err = s.d.Recover(s.call(), spec)
	require.ErrorIs(s, err, driver.ErrNotFound, "Recover of %s", what)
}
