package simulator

import (
	"io"
	"io/fs"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

func TestGuestModes(t *testing.T) {
	onVirtualTime(t, Config{BootDelay: time.Second}, func(l *lab) {
		for mode, want := range map[GuestMode]struct{ code, state int }{
			Normal: {0, off}, Deaf: {0, running}, Reboots: {0, running}, Locked: {codeLocked, running},
			NoIntegrationServices: {-1, running}, PowersOff: {-1, off},
		} {
			name := "vm-" + string(mode)
			l.host.SetGuest(name, mode)
			m := l.define(name, l.disk(name+".vhdx", "")).start()
			shutDown := func() int {
				for _, component := range l.all("Msvm_ShutdownComponent WHERE SystemName = " + wmi.Quote(m.id)) {
					_, code, err := l.host.Invoke(l.Context(), component.Path, "InitiateShutdown", nil)
					require.NoError(l, err)
					return int(code)
				}
				return -1
			}
			require.Contains(l, []int{codeNotReady, -1}, shutDown())
			pass(time.Second)
			require.Equal(l, want.code, shutDown(), mode)
			pass(time.Second)
			require.Equal(l, want.state, m.state(), mode)
		}
	})
}

func TestEventsInsideAGuest(t *testing.T) {
	onVirtualTime(t, Config{MemoryMiB: 1024}, func(l *lab) {
		m := l.define("a").start()
		require.Contains(l, l.define("b").request(running), "0x8007000E")
		pass(time.Minute)
		l.host.RebootInside("a")
		require.Zero(l, l.get(m.path)["OnTimeInMilliseconds"])
		before := l.get(m.path)["TimeOfLastStateChange"]
		l.host.LoseStorage("a")
		require.Subset(l, l.get(m.path), props{"EnabledState": uint64(paused), "HealthState": uint64(25)})
		require.NotEqual(l, before, l.get(m.path)["TimeOfLastStateChange"])
		m.start()
		l.host.PowerOffInside("a")
		require.Subset(l, l.get(m.path), props{"EnabledState": uint64(off), "HealthState": uint64(5)})
	})
}

func expect(t testing.TB, conn net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	_, err := io.ReadFull(conn, got)
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func TestConsole(t *testing.T) {
	onVirtualTime(t, Config{BootDelay: time.Second}, func(l *lab) {
		m := l.define("a", l.disk("a.vhdx", "")).withPipe()
		_, err := l.host.Dial(l.Context(), pipe)
		require.ErrorIs(l, err, fs.ErrNotExist)
		m.start()
		conn, err := l.host.Dial(l.Context(), pipe)
		require.NoError(l, err)
		expect(l, conn, bootText+prompt)
		_, err = l.host.Dial(l.Context(), pipe)
		require.ErrorIs(l, err, wmi.ErrInUse)

		require.NoError(l, conn.Close())
		conn, err = l.host.Dial(l.Context(), pipe)
		require.NoError(l, err)
		_, err = io.WriteString(conn, "root")
		require.NoError(l, err)
		expect(l, conn, prompt+"root")
		require.Empty(l, m.request(saved))
		_, err = conn.Read(make([]byte, 1))
		require.ErrorIs(l, err, io.EOF)
	})
}
