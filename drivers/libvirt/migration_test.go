//go:build linux

package libvirt

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// move is a live migration of a marked guest that is ready to begin.
type move struct {
	t        testing.TB
	from, to *testHost
	spec     *driver.InstanceSpec
	req      *driver.MigrateRequest
	arrival  *driver.Placement // on the destination
	volumes  []driver.Volume   // as the destination reaches them
}

func newMove(t testing.TB, source, dest map[string]any) *move {
	pair := realBed(t).migrating(t)
	m := &move{t: t, from: pair[0].host(t, source), to: pair[1].host(t, dest)}
	m.spec = m.from.marked()
	return m
}

// prepare starts the guest and does the steps before the transfer.
func (m *move) prepare() *move {
	must(m.t, m.from.Start(m.t.Context(), &next(m.spec).InstanceRef))
	return m.check()
}

// check does the steps before the transfer.
func (m *move) check() *move {
	t, spec := m.t, next(m.spec)
	if image := m.spec.Image; image != nil && image.DiskFormat == "iso" { // the agent fetches only such an image
		spec.Image = image
	}
	m.req = &driver.MigrateRequest{InstanceRef: spec.InstanceRef, Spec: spec, Destination: m.to.bed.address}
	check := func(f func(context.Context, *driver.MigrateRequest) (*driver.MigrateCheck, error), p *driver.Placement) {
		spec.Placement = p
		answer, err := f(t.Context(), m.req)
		must(t, err)
		require.True(t, answer.OK, answer.Reason)
		m.req.CheckData = answer.Data
	}
	own := spec.Placement
	spec.Volumes = m.volumes
	check(m.to.CheckMigrateDestination, m.arrival)
	spec.Volumes = m.spec.Volumes
	check(m.from.CheckMigrateSource, own)
	spec.Volumes = m.volumes
	must(t, m.to.PrepareMigration(t.Context(), m.req))
	spec.Volumes = m.spec.Volumes
	return m
}

func (m *move) begin() <-chan *driver.MigrateProgress {
	progress, err := m.from.LiveMigrate(m.t.Context(), m.req)
	must(m.t, err)
	return progress
}

// slow begins a migration that takes minutes, and returns when it is under way.
func slow(t *testing.T, settings map[string]any) (*move, <-chan *driver.MigrateProgress) {
	settings["live_migration_bandwidth"] = 1
	m := newMove(t, settings, nil)
	must(t, m.from.io(m.spec, domain.Root, "write -P 0x33 1M 100M"))
	progress := m.prepare().begin()
	for p := range progress {
		require.False(t, p.Done, p.Err)
		if p.DiskRemaining > 0 {
			break
		}
	}
	return m, progress
}

func result(progress <-chan *driver.MigrateProgress) string {
	for p := range progress {
		if p.Done {
			return p.Err
		}
	}
	return "the progress ended without a result"
}

// requireArrived checks that the guest runs on the destination, with its data, and nowhere else.
func (m *move) requireArrived() {
	m.t.Helper()
	must(m.t, m.to.FinishMigration(m.t.Context(), m.req))
	m.requireOnlyOn(m.to, m.from)
}

func (m *move) requireStayed() {
	m.t.Helper()
	must(m.t, m.to.RollbackMigration(m.t.Context(), m.req))
	m.requireOnlyOn(m.from, m.to)
}

func (m *move) requireRunsOn(here, there *testHost) {
	m.t.Helper()
	eventually(m.t, bootTime, func() string {
		status, err := here.Inspect(m.t.Context(), m.spec.InstanceID)
		if running := processes(m.t, m.spec.InstanceID); err != nil || status.Power != driver.PowerRunning ||
			len(running) != 1 {
			return fmt.Sprintf("%+v, %v, %d processes", status, err, len(running))
		}
		return ""
	})
	require.Empty(m.t, there.files())
}

// requireOnlyOn is requireRunsOn that also checks the marks on the disks.
func (m *move) requireOnlyOn(here, there *testHost) {
	m.t.Helper()
	m.requireRunsOn(here, there)
	here.stop(m.spec)
	here.requireMarks(m.spec)
	must(m.t, here.Start(m.t.Context(), &next(m.spec).InstanceRef))
}

func TestLiveMigrationKeepsDisks(t *testing.T) {
	t.Parallel()
	shared := map[string]any{"shared_storage": true, "disk_cache": "none"}
	for name, hosts := range map[string][2]map[string]any{
		"to raw":             {nil, {"images_type": "raw"}},
		"from raw, 1 stream": {{"images_type": "raw", "live_migration_parallel_connections": 1}, nil},
		"shared":             {shared, shared},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMove(t, hosts[0], hosts[1])
			before, err := os.Stat(m.from.disk(m.spec, domain.Root).Path)
			must(t, err)
			require.Empty(t, result(m.prepare().begin()))
			must(t, os.Remove(m.spec.Image.Path)) // the destination never had it
			after, err := os.Stat(m.to.disk(m.spec, domain.Root).Path)
			must(t, err)
			require.Equal(t, name == "shared", os.SameFile(before, after))
			m.requireArrived()
		})
	}
}

func TestLiveMigrationPinsToTheDestinationsProcessors(t *testing.T) {
	t.Parallel()
	m := newMove(t, nil, nil)
	m.arrival = &driver.Placement{CPUs: [][]int{{0}}}
	require.Empty(t, result(m.prepare().begin()))
	g, err := m.to.host.mustFind(t.Context(), m.spec.InstanceID)
	must(t, err)
	moved, err := m.to.host.migratableXML(t.Context(), g)
	must(t, err)
	require.Equal(t, "0", moved.CPUTune.VCPUPin[0].CPUSet)
	m.requireArrived()
}

func TestLiveMigrationIsAborted(t *testing.T) {
	t.Parallel()
	m, progress := slow(t, map[string]any{})
	must(t, m.from.AbortMigration(t.Context(), &m.req.InstanceRef))
	require.Contains(t, result(progress), "cancel")
	m.requireStayed()
}

func TestLiveMigrationTimesOut(t *testing.T) {
	t.Parallel()
	m := newMove(t, map[string]any{"live_migration_bandwidth": 1, "live_migration_completion_timeout": "1ms"}, nil)
	must(t, m.from.io(m.spec, domain.Root, "write -P 0x33 1M 100M"))
	require.Contains(t, result(m.prepare().begin()), "live_migration_completion_timeout")
	m.requireStayed()
}

// endless begins the migration of a guest that writes its memory faster than it is copied, and returns
// when the copy of the memory is under way.
func endless(t *testing.T, pair [2]*testBed, postCopy bool) (*move, <-chan *driver.MigrateProgress) {
	m := &move{t: t, spec: pair[0].spec(t, "busy"),
		from: pair[0].host(t, map[string]any{"shared_storage": true, "disk_cache": "none", "live_migration_bandwidth": 1,
			"live_migration_permit_auto_converge": false, "live_migration_permit_post_copy": postCopy}),
		to: pair[1].host(t, map[string]any{"shared_storage": true, "disk_cache": "none"})}
	m.from.create(m.spec)
	guest := logIn(t, m.from.Driver, m.spec.InstanceID)
	guest.enter("while :; do dd if=/dev/urandom of=/tmp/noise bs=1M count=8 2>/dev/null; done &")
	guest.close()
	progress := m.prepare().begin()
	for p := range progress {
		require.False(t, p.Done, p.Err)
		if p.MemoryRemaining > 0 {
			break
		}
	}
	return m, progress
}

func (m *move) force(progress <-chan *driver.MigrateProgress) {
	m.t.Helper()
	must(m.t, m.from.ForceCompleteMigration(m.t.Context(), &m.req.InstanceRef))
	require.Empty(m.t, result(progress))
	must(m.t, m.to.FinishMigration(m.t.Context(), m.req))
	m.requireRunsOn(m.to, m.from)
}

func TestLiveMigrationIsForcedByPostCopy(t *testing.T) {
	t.Parallel()
	var pair [2]*testBed
	for i := range pair { // by default, Linux lets only root use userfaultfd
		var err error
		pair[i], err = realBed(t).addPeer(2+i, "user = \"root\"\ngroup = \"root\"\n")
		must(t, err)
	}
	m, progress := endless(t, pair, true)
	m.force(progress)
}

func TestLiveMigrationOutlivesTheDriverAndIsForced(t *testing.T) {
	t.Parallel()
	m, _ := endless(t, realBed(t).migrating(t), false)
	m.from.restart()
	m.force(m.begin())
}

// After a migration, the source has a stopped domain for a moment. The test prolongs that moment: it
// migrates without MigrateUndefineSource, and removes the domain itself.
func TestMigrationLastsUntilTheDomainIsGone(t *testing.T) {
	t.Parallel()
	m := newMove(t, nil, nil).prepare()
	h, err := m.from.configured()
	must(t, err)
	k, err := handshakeOf(m.req)
	must(t, err)
	g := m.from.guest(m.spec)
	text, copied, err := h.arrivalXML(g, k, m.spec)
	must(t, err)
	params, flags := h.transferParams(k, text, copied)
	must(t, h.departures.write(g.id, nil))
	must(t, do(t.Context(), h.link, "migrate", func(s *session) error {
		_, err := s.DomainMigratePerform3Params(g.domain, golibvirt.OptString{k.Dest.URI}, params, nil,
			flags&^golibvirt.MigrateUndefineSource)
		return err
	}))

	j, err := h.job(t.Context(), g)
	must(t, err)
	require.True(t, j.migrates())
	h.sweep(time.Time{})
	must(t, do(t.Context(), h.link, "undefine", func(s *session) error { return s.DomainUndefine(g.domain) }))
	h.sweep(time.Time{})
	m.requireArrived()
}

// It is not parallel, because all migrations share the libvirtds.
func TestLibvirtdIsKilledDuringLiveMigration(t *testing.T) {
	for i := range 2 {
		m, progress := slow(t, map[string]any{})
		victim := []*testBed{m.from.bed, m.to.bed}[i]
		must(t, victim.libvirtd(t).Kill())
		eventually(t, bootTime, func() string {
			_, err := victim.startLibvirtd()
			return strings.TrimPrefix(fmt.Sprint(err), "<nil>")
		})
		require.NotEmpty(t, result(progress))
		eventually(t, bootTime, func() string {
			if err := m.from.AbortMigration(t.Context(), &m.req.InstanceRef); !isKind(err, driver.KindConflict) {
				return fmt.Sprint("the migration has not ended: ", err)
			}
			return ""
		})
		m.requireStayed()
	}
}

func TestPausedGuestWithUEFIVariablesStays(t *testing.T) {
	t.Parallel()
	m := newMove(t, nil, nil).prepare()
	must(t, os.WriteFile(m.from.guest(m.spec).folder.file(domain.NVRAM), nil, 0o600))
	must(t, m.from.Pause(t.Context(), &next(m.spec).InstanceRef))
	answer, err := m.from.CheckMigrateSource(t.Context(), m.req)
	must(t, err)
	require.Contains(t, answer.Reason, "UEFI variables")
}

func TestLocalIP(t *testing.T) {
	t.Parallel()
	require.Equal(t, "127.0.0.1", localIP("127.0.0.1"))
	require.Empty(t, localIP("localhost"))
	require.Empty(t, localIP("203.0.113.77"))
}

func TestStallWatch(t *testing.T) {
	t.Parallel()
	w, at := stallWatch{limit: time.Minute}, func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	require.False(t, w.observe(0, at(1000)), "the destination may take long to start")
	require.False(t, w.observe(1, at(2000)))
	require.False(t, w.observe(2, at(2061)))
	require.False(t, w.observe(2, at(2121)))
	require.True(t, w.observe(2, at(2122)))
}

func TestDestinationRefusesWhatItCannotRun(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	require.ErrorContains(t, h.host.checkCompatible(t.Context(), &source{VirtType: "kvm"}), "virt_type qemu")
	require.ErrorContains(t, h.host.checkCompatible(t.Context(), &source{VirtType: "qemu", Machine: "pc-i440fx-99.0"}),
		"machine type pc-i440fx-99.0")
	require.ErrorContains(t, h.host.checkCompatible(t.Context(), &source{VirtType: "qemu", Machine: "pc", QEMU: 99e6}),
		"QEMU 99.0.0")
	require.ErrorContains(t, h.host.checkCompatible(t.Context(), &source{VirtType: "qemu", Machine: "pc",
		CPU: `<cpu mode="custom"><model>qemu64</model><feature policy="require" name="avx512f"/></cpu>`}), "avx512f")
}

func TestAbandonedPreparationIsSwept(t *testing.T) {
	t.Parallel()
	m := newMove(t, nil, nil).prepare()
	m.to.host.sweep(time.Now().Add(-time.Hour))
	require.NotEmpty(t, m.to.files())
	m.to.host.sweep(time.Now().Add(time.Hour))
	require.Empty(t, m.to.files())
	require.NotEmpty(t, result(m.begin()), "a source that comes too late")
	m.requireStayed()
}

func TestRollbackAfterAKill(t *testing.T) {
	t.Parallel()
	for _, interrupt := range []func(f folder) error{
		func(f folder) error { return os.Rename(f.path(), f.path()+closedSuffix) }, // in a rollback
		func(f folder) error { return os.Remove(f.incoming()) },                    // in the preparation
	} {
		m := newMove(t, nil, nil).prepare()
		must(t, interrupt(newFolder(m.to.host.cfg.InstancesDir, m.spec.InstanceID)))
		must(t, m.to.RollbackMigration(t.Context(), m.req))
		require.Empty(t, m.to.files())
	}
}

func TestDestinationCannotMakeTheSourceRunAProgram(t *testing.T) {
	t.Parallel()
	for _, uri := range []string{"qemu+ext:///system?command=/bin/sh", "qemu+ssh://h/system?command=/bin/sh",
		"qemu+ssh://-oProxyCommand=x/system", "qemu:///system"} {
		require.Error(t, checkMigrationURI(uri), uri)
	}
	require.NoError(t, checkMigrationURI("qemu+ssh://nova@[fd00::1]:22/system"))
}
