package simulator

import (
	"context"
	"io"
	"io/fs"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// served returns a lab whose calls cross a socket.
func served(t *testing.T, config Config) (*lab, *Client) {
	testtool.Need(t, "qemu-img")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ended := make(chan error, 1)
	t.Cleanup(func() { require.NoError(t, testwait.Receive(t, ended)) })
	l, client := newLab(t, config), Dial(listener.Addr().String())
	go func() { ended <- l.host.Serve(listener) }()
	l.service = client
	return l, client
}

func TestRemoteMigration(t *testing.T) {
	t.Parallel()
	a, _ := served(t, Config{Name: "A", AnyStorage: true})
	b, client := served(t, Config{Name: "B", AnyStorage: true})
	a.host.AddPeer("B", client)
	testMigration(a, b)
}

func TestClient(t *testing.T) {
	t.Parallel()
	l, client := served(t, Config{})
	events, err := client.Watch(t.Context(), wmi.Virtualization, stateChanges)
	require.NoError(t, err)
	disk := l.disk("a.vhdx", "")
	m := l.define("a", disk).withPipe().start()
	testwait.Receive(t, events)
	direct, err := l.host.Get(t.Context(), m.settings)
	require.NoError(t, err)
	require.Equal(t, direct.Values["BootSourceOrder"], l.get(m.settings)["BootSourceOrder"])
	require.Len(t, l.get(m.settings), len(direct.Values))
	out, _ := l.begin(wmi.Storage.Class("MSFT_StorageSetting"), "Get", nil)
	require.EqualValues(t, 2, out["StorageSetting"].(wmi.Object).Values["NewDiskPolicy"])

	require.ErrorIs(t, client.Remove(disk), wmi.ErrInUse)
	require.ErrorIs(t, client.ClearSparse(disk+".missing"), fs.ErrNotExist)
	total, _, err := client.Space(l.dir)
	require.NoError(t, err)
	require.EqualValues(t, 1<<40, total)
	_, _, err = client.Invoke(t.Context(), m.path, "RequestStateChange", wmi.Values{"RequestedState": 3})
	require.Equal(t, typeMismatch, wmi.CodeOf(err))
	violations, err := client.Violations(t.Context())
	require.NoError(t, err)
	require.Len(t, violations, 1)

	require.Eventually(t, func() (booted bool) {
		l.host.each("a", func(v *vm) { booted = v.booted })
		return booted
	}, testwait.Timeout, time.Millisecond)
	for range 2 {
		conn, err := client.Dial(t.Context(), pipe)
		require.NoError(t, err)
		_, err = io.WriteString(conn, "root")
		require.NoError(t, err)
		expect(t, conn, prompt+"root")
		require.NoError(t, conn.Close())
	}

	l.host.Inject(Fault{Kind: AnswerDelayed, For: time.Hour})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err = client.Get(ctx, m.path)
	require.ErrorIs(t, err, context.DeadlineExceeded)

	l.host.Stop()
	testwait.Returns(t, "the watch ends", func() {
		for range events {
		}
	})
}
