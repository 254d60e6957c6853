package conformance

import (
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func checkEndpoint(s *session) {
	if !s.has("ConsoleEndpoint") {
		return
	}
	spec := s.create(true)
	ask := func(kind driver.ConsoleKind) (*driver.ConsoleEndpoint, error) {
		return s.d.ConsoleEndpoint(s.call(), &driver.ConsoleEndpointRequest{InstanceID: spec.InstanceID, Kind: kind})
	}
	var had []driver.ConsoleKind
	for _, kind := range []driver.ConsoleKind{
		driver.ConsoleVNC, driver.ConsoleSPICE, driver.ConsoleSerial, driver.ConsoleRDP, driver.ConsoleMKS,
	} {
		at, err := ask(kind)
		if driver.KindOf(err) == driver.KindNotSupported {
			continue
		}
		require.NoError(s, err, "%s console", kind)
		require.True(s, at.Socket != "" || at.WebSocketURL != "" || at.Host != "" && at.Port > 0,
			"the %s console has an address: %+v", kind, at)
		had = append(had, kind)
	}
	require.NotEmpty(s, had, "a driver with ConsoleEndpoint has a console of some kind")
	_, err := ask("telepathy")
	require.Contains(s, []driver.Kind{driver.KindInvalid, driver.KindNotSupported}, driver.KindOf(err),
		"an unknown kind: %v", err)
	require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	_, err = ask(had[0])
	require.ErrorIs(s, err, driver.ErrConflict, "the console of a stopped guest")
}

func checkDiagnostics(s *session) {
	if !s.has("Diagnostics") {
		return
	}
	spec := s.create(true)
	d, err := s.d.Diagnostics(s.call(), again(spec))
	require.NoError(s, err)
	require.Equal(s, "running", d.State)
	require.Len(s, d.CPUs, spec.VCPUs)
	require.Equal(s, spec.MemoryMiB, d.MemoryMaxMiB)
	require.GreaterOrEqual(s, d.UptimeSeconds, int64(0))
	require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	_, err = s.d.Diagnostics(s.call(), again(spec))
	require.ErrorIs(s, err, driver.ErrConflict, "Diagnostics of a stopped guest")
	if s.has(driver.MethodProbeGuestAgent) {
		agent, err := s.d.ProbeGuestAgent(s.call(), spec.InstanceID)
		require.NoError(s, err)
		require.Zero(s, *agent, "the agent of a stopped guest")
		_, err = s.d.ProbeGuestAgent(s.call(), id())
		require.ErrorIs(s, err, driver.ErrNotFound, "the agent of a missing guest")
	}
}

func checkCounters(s *session) {
	if !s.has(driver.MethodReadCounters) {
		return
	}
	spec := s.create(true)
	read := func() []driver.GuestCounters {
		all, err := s.d.ReadCounters(s.call())
		require.NoError(s, err)
		return slices.DeleteFunc(all, func(g driver.GuestCounters) bool { return g.InstanceID != spec.InstanceID })
	}
	first := read()
	require.Len(s, first, 1, "the counters of a running guest")
	second := read()
	require.Len(s, second, 1, "the counters of a running guest")
	require.GreaterOrEqual(s, second[0].CPUTime, first[0].CPUTime, "CPUTime is a counter")
	require.Equal(s, first[0].StartedAt, second[0].StartedAt, "StartedAt changes only with a start")
	require.LessOrEqual(s, second[0].MemoryBytes, spec.MemoryMiB<<20, "a guest uses no more memory than it has")
	require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	require.Empty(s, read(), "the counters of a stopped guest")
}
