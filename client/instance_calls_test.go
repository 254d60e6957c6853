package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Every server can get the diagnostics of a running guest from the driver of its host. The call
// fails if the guest is shut down.
func TestDiagnostics(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	n := newNode(t, "host-000")
	w.agent(n)
	id := w.active(1)[0]
	ctx := callContext(t)
	d, err := w.srv.Diagnostics(ctx, w.instance(id))
	require.NoError(t, err)
	require.Equal(t, "running", d.State)
	require.Equal(t, w.instance(id).Flavor.MemoryMiB, d.MemoryMaxMiB)
	require.Len(t, d.CPUs, w.instance(id).Flavor.VCPUs)
	require.Equal(t, instances.CPUDiagnostics{Nanoseconds: 17_300_000_000, Percent: 15}, d.CPUs[0])
	require.Equal(t, []instances.DiskDiagnostics{
		{Device: "vda", ReadBytes: 262144, ReadRequests: 112, WriteBytes: 5778432, WriteRequests: 488, ErrorsCount: 1}},
		d.Disks)

	w.finish(w.operate(id, instances.OpStop))
	_, err = w.srv.Diagnostics(ctx, w.instance(id))
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = w.srv.Diagnostics(ctx, &instances.Instance{ID: "nobody", HostID: n.id})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	_, err = w.srv.Diagnostics(ctx, &instances.Instance{ID: id, HostID: "nowhere"})
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
}

// If the driver does not support diagnostics, the caller gets KindNotSupported.
func TestDiagnosticsUnsupported(t *testing.T) {
	t.Parallel()
	n := newNode(t, "host-000")
	c := &Client{hosts: map[structs.HostID]*Host{n.id: {driver: blind{n.drv}}}}
	_, err := c.diagnostics(callContext(t), &instances.DiagnosticsRequest{HostID: n.id, InstanceID: "i"})
	require.True(t, structs.IsKind(err, structs.KindNotSupported), "%v", err)
	_, err = c.diagnostics(callContext(t), &instances.DiagnosticsRequest{HostID: "another", InstanceID: "i"})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

// All counters of a network interface are converted to the right fields.
func TestDiagnosticsOf(t *testing.T) {
	t.Parallel()
	got := diagnosticsOf(&driver.Diagnostics{
		NICs: []driver.NICStats{{MAC: "m", RxBytes: 1, RxPackets: 2, RxErrors: 3, RxDrops: 4, TxBytes: 5, TxPackets: 6,
			TxErrors: 7, TxDrops: 8,
			RxRate: 9, TxRate: 10}}})
	require.Equal(t, []instances.NICDiagnostics{
		{MAC: "m", RxBytes: 1, RxPackets: 2, RxErrors: 3, RxDrops: 4, RxRate: 9, TxBytes: 5, TxPackets: 6, TxErrors: 7,
			TxDrops: 8, TxRate: 10}}, got.NICs)
}

// blind is a driver without diagnostics.
type blind struct{ *gated }

func (blind) Diagnostics(ctx context.Context, ref *driver.InstanceRef) (*driver.Diagnostics, error) {
	return driver.Unsupported{}.Diagnostics(ctx, ref)
}

// Every server can get the address of a console from the driver of the host. It is an error if the
// guest is shut down or the driver does not know the kind of console.
func TestConsoleEndpoint(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	n := newNode(t, "host-000")
	w.agent(n)
	id := w.active(1)[0]
	ctx := callContext(t)
	for _, kind := range []string{"vnc", "spice", "serial", "mks"} {
		at, err := w.srv.ConsoleEndpoint(ctx, w.instance(id), kind)
		require.NoError(t, err)
		want, err := n.drv.ConsoleEndpoint(ctx, &driver.ConsoleEndpointRequest{InstanceID: string(id),
			Kind: driver.ConsoleKind(kind)})
		require.NoError(t, err)
		require.Equal(t, instances.ConsoleEndpoint{Host: want.Host, Port: want.Port, TLSPort: want.TLSPort}, *at, kind)
	}
	_, err := w.srv.ConsoleEndpoint(ctx, w.instance(id), "telepathy")
	require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)
	w.finish(w.operate(id, instances.OpStop))
	_, err = w.srv.ConsoleEndpoint(ctx, w.instance(id), "vnc")
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = w.srv.ConsoleEndpoint(ctx, &instances.Instance{ID: "nobody", HostID: n.id}, "vnc")
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	_, err = w.srv.ConsoleEndpoint(ctx, &instances.Instance{ID: id, HostID: "nowhere"}, "vnc")
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
}

// The path of a console's socket and its password are not sent to the servers.
func TestConsoleEndpointStaysOnHost(t *testing.T) {
	t.Parallel()
	n := newNode(t, "host-000")
	ask := func(host structs.HostID, at *driver.ConsoleEndpoint) (*instances.ConsoleEndpoint, error) {
		c := &Client{hosts: map[structs.HostID]*Host{n.id: {driver: shown{n.drv, at}}}}
		return c.consoleEndpoint(callContext(t), &instances.ConsoleEndpointRequest{
			HostID: host, InstanceID: "i", Kind: "vnc"})
	}
	_, err := ask(n.id, nil)
	require.True(t, structs.IsKind(err, structs.KindNotSupported), "%v", err)
	got, err := ask(n.id, &driver.ConsoleEndpoint{Socket: "/run/vnc.sock"})
	require.NoError(t, err)
	require.Zero(t, *got)
	got, err = ask(n.id, &driver.ConsoleEndpoint{Host: "::1", TLSPort: 5, Password: "secret"})
	require.NoError(t, err)
	require.Equal(t, instances.ConsoleEndpoint{Host: "::1", TLSPort: 5}, *got)
	_, err = ask("another", nil)
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

// shown is a driver whose consoles have the address that the test sets.
type shown struct {
	*gated
	at *driver.ConsoleEndpoint
}

func (s shown) ConsoleEndpoint(ctx context.Context,
	req *driver.ConsoleEndpointRequest) (*driver.ConsoleEndpoint, error) {
	if s.at == nil {
		return driver.Unsupported{}.ConsoleEndpoint(ctx, req)
	}
	return s.at, nil
}
