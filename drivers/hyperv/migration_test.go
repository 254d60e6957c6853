package hyperv

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// move is a live migration of a guest with all kinds of devices.
type move struct {
	from, to *lab
	spec     *driver.InstanceSpec
	req      *driver.MigrateRequest
}

func newMove(t *testing.T, from, to simulator.Config) *move {
	m := &move{from: newLab(t, from).start()}
	m.to, m.spec = m.from.storage.newHost(t, to).start(), m.from.spec()
	m.spec.Volumes = []driver.Volume{m.from.storage.lun("a", 1), m.from.storage.smb(t)}
	m.spec.Interfaces, m.spec.EphemeralGiB = []driver.Interface{newInterface(t)}, 1
	m.spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	m.from.create(m.spec)
	m.spec.Generation++
	m.req = &driver.MigrateRequest{InstanceRef: *next(m.spec), Spec: m.spec}
	return m
}

// prepare returns why the migration cannot begin, or "".
func (m *move) prepare() string {
	for _, ask := range []func() (*driver.MigrateCheck, error){
		func() (*driver.MigrateCheck, error) { return m.to.d.CheckMigrateDestination(m.to.ctx(), m.req) },
		func() (*driver.MigrateCheck, error) { return m.from.d.CheckMigrateSource(m.to.ctx(), m.req) },
	} {
		check, err := ask()
		if require.NoError(m.to.t, err); !check.OK {
			return check.Reason
		}
		m.req.CheckData = check.Data
	}
	if err := m.to.d.PrepareMigration(m.to.ctx(), m.req); err != nil {
		require.ErrorIs(m.to.t, err, driver.ErrConflict)
		return err.Error()
	}
	return ""
}

func (m *move) begin() <-chan *driver.MigrateProgress {
	progress, err := m.from.d.LiveMigrate(m.from.ctx(), m.req)
	require.NoError(m.from.t, err)
	return progress
}

func last(progress <-chan *driver.MigrateProgress) (end *driver.MigrateProgress) {
	for end = range progress {
	}
	return end
}

// requireUndone rolls the migration back, and wants all as it was.
func (m *move) requireUndone() {
	t := m.to.t
	t.Helper()
	require.NoError(t, m.to.d.RollbackMigration(m.to.ctx(), m.req))
	m.to.requireEmpty()
	require.Equal(t, driver.PowerRunning, m.from.inspect(m.spec).Power)
	m.from.requireAsRecorded(m.spec)
}

func TestMigrationConditions(t *testing.T) {
	t.Parallel()
	for want, test := range map[string]struct {
		to    simulator.Config
		spoil func(*move)
	}{
		"destination: live migration is switched off": {spoil: func(m *move) { m.to.sim.SetMigration(false) }},
		"source: live migration is switched off":      {spoil: func(m *move) { m.from.sim.SetMigration(false) }},
		"has 0 virtual switches": {spoil: func(m *move) {
			m.spec.Interfaces[0].SwitchPort.Switch = "other"
		}},
		"migrate the instance cold":    {spoil: func(m *move) { m.spec.Image = nil }},
		"is in no domain":              {to: simulator.Config{Workgroup: true}},
		`-Member 'example.org\HV1$'`:   {to: simulator.Config{DeniesPeers: true}},
		"does not fit the destination": {to: simulator.Config{Vendor: "AuthenticAMD"}},
		"version":                      {to: simulator.Config{VMVersion: 9}},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			m := newMove(t, simulator.Config{}, test.to)
			if test.spoil != nil {
				test.spoil(m)
			}
			require.Contains(t, m.prepare(), want)
			m.requireUndone()
		})
	}
}

func TestMigrationIsAborted(t *testing.T) {
	t.Parallel()
	m := newMove(t, simulator.Config{}, simulator.Config{})
	require.Empty(t, m.prepare())
	m.from.sim.Inject(simulator.Fault{Kind: simulator.JobHangs, Method: "MigrateVirtualSystemToHost"})
	require.False(t, (<-m.begin()).Done)
	m.from.start() // the job outlives the driver
	progress := m.begin()
	require.True(t, driver.Retryable(m.from.d.Pause(m.from.ctx(), next(m.spec))), "a call does not wait for it")
	require.NoError(t, m.from.d.AbortMigration(m.from.ctx(), next(m.spec)))
	require.NotEmpty(t, last(progress).Err)
	m.requireUndone()
}

func TestLeaseEndsAMigration(t *testing.T) {
	t.Parallel()
	m := newMove(t, simulator.Config{}, simulator.Config{})
	require.Empty(t, m.prepare())
	m.from.sim.Inject(simulator.Fault{Kind: simulator.JobHangs, Method: "MigrateVirtualSystemToHost"})
	progress := m.begin()
	var lease driver.LeaseTimer
	defer lease.Close()
	require.NoError(t, lease.Set(&driver.LeaseRequest{StopInstances: []string{m.spec.InstanceID}}, m.from.d))
	require.NotEmpty(t, last(progress).Err)
	st := m.from.inspect(m.spec)
	require.Equal(t, driver.PowerShutdown, st.Power)
	require.Equal(t, driver.ReasonPowerCut, st.Reason)
}

func TestMigrationWithFaults(t *testing.T) {
	t.Parallel()
	for kind, arrives := range map[simulator.FaultKind]bool{
		simulator.AnswerLost: true, simulator.JobWarns: true, simulator.JobGone: true, simulator.WatchCut: true,
		simulator.COMError: false, simulator.JobFails: false, simulator.PeerUnreachable: false,
	} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			m := newMove(t, simulator.Config{}, simulator.Config{})
			require.Empty(t, m.prepare())
			fault := simulator.Fault{Kind: kind, Method: "MigrateVirtualSystemToHost"}
			if kind == simulator.JobGone {
				fault.Method = "Get"
			}
			m.from.sim.Inject(fault)
			end := last(m.begin())
			if require.Equal(t, arrives, end.Err == "", end.Err); !arrives {
				m.requireUndone()
				return
			}
			require.NoError(t, m.to.d.FinishMigration(m.to.ctx(), m.req))
			m.from.requireEmpty()
			m.to.requireAsRecorded(m.spec)
			m.to.requireOwnDisks(m.spec)
		})
	}
}

func TestAbandonedPlannedVM(t *testing.T) {
	t.Parallel()
	m := newMove(t, simulator.Config{}, simulator.Config{})
	m.spec.Image = nil
	require.NotEmpty(t, m.prepare())
	var seen lastUse
	require.NoError(t, m.to.d.host.prunePlanned(m.to.ctx(), &seen, time.Hour))
	require.Len(t, m.to.sim.VMs(), 1)
	require.NoError(t, m.to.d.host.prunePlanned(m.to.ctx(), &seen, 0))
	require.Empty(t, m.to.sim.VMs())
}

// TestMigrationOutlastsItsCall wants the source cleaned by the agent's next call, or else by the sweep.
func TestMigrationOutlastsItsCall(t *testing.T) {
	t.Parallel()
	for _, byAgent := range []bool{true, false} {
		m := newMove(t, simulator.Config{}, simulator.Config{})
		require.Empty(t, m.prepare())
		var gone lastUse
		sweep := func(l *lab) {
			require.NoError(t, l.d.host.tidyGuests(l.ctx(), &gone, -1))
		}
		sweep(m.to) // which must keep what it has prepared
		g := m.from.guest(m.spec)
		k, err := handshakeOf(m.req)
		require.NoError(t, err)
		args, err := g.beginMigration(m.from.ctx(), k)
		require.NoError(t, err)
		require.NoError(t, g.do(m.from.ctx(), migrationService, "MigrateVirtualSystemToHost", args))
		if byAgent {
			require.ErrorIs(t, m.from.d.AbortMigration(m.from.ctx(), next(m.spec)), driver.ErrNotFound)
		} else {
			sweep(m.from)
		}
		m.from.requireEmpty()
	}
}

func TestSweepKeepsOtherPlannedVMs(t *testing.T) {
	t.Parallel()
	m := newMove(t, simulator.Config{}, simulator.Config{})
	var seen lastUse
	seen.times.Store(m.spec.InstanceID, time.Now().Add(-2*time.Hour)) // of an earlier migration
	require.NoError(t, m.to.d.host.prunePlanned(m.to.ctx(), &seen, time.Hour))
	m.spec.Image = nil
	require.NotEmpty(t, m.prepare())
	require.NoError(t, m.to.d.host.prunePlanned(m.to.ctx(), &seen, time.Hour))
	require.Len(t, m.to.sim.VMs(), 1)

	all, err := m.to.d.host.settingsOf(m.to.ctx(), m.spec.InstanceID, planned)
	require.NoError(t, err)
	g := &guest{host: m.to.d.host, vm: &vm{setting: all[0]}}
	require.NoError(t, g.setVM(m.to.ctx(), wmi.Values{"ElementName": "kilonova-server"}))
	require.NoError(t, g.prunePlanned(m.to.ctx(), &seen, -1))
	require.Len(t, m.to.sim.VMs(), 1, "an operator's machine")
}
