package simulator

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

func qemu(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("qemu-img", args...).CombinedOutput()
	require.NoError(t, err, string(out))
	return string(out)
}

func (l *lab) convert(from, name string) string {
	to := filepath.Join(l.dir, name)
	l.do(images, "ConvertVirtualHardDisk", wmi.Values{"SourcePath": from, "VirtualDiskSettingData": wmi.Settings{
		Class: diskClass, Values: wmi.Values{"Type": uint16(3), "Format": uint16(3), "Path": to,
			"BlockSize": uint32(0), "LogicalSectorSize": uint32(0)},
	}})
	return to
}

func TestDisksAreReal(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		raw, draft, base := l.file("content"), filepath.Join(l.dir, "draft.vhdx"), filepath.Join(l.dir, "base.vhdx")
		require.NoError(l, os.Truncate(raw, 1<<20))
		qemu(l, "convert", "-f", "raw", "-O", "vhdx", raw, draft)
		require.Contains(l, l.wait(l.begin(l.one(images).Path, "ResizeVirtualHardDisk", wmi.Values{"Path": draft})),
			"0xC03A001A")
		require.NoError(l, l.host.ClearSparse(draft))
		require.NoError(l, l.host.Rename(draft, base))

		child := l.disk("child.vhdx", base)
		l.do(images, "ResizeVirtualHardDisk", wmi.Values{"Path": child, "MaxInternalSize": uint64(3 << 30)})
		s, err := wmi.ParseSettings(l.do(images, "GetVirtualHardDiskSettingData", wmi.Values{"Path": child}).
			text("SettingData"))
		require.NoError(l, err)
		require.Subset(l, s.Values, wmi.Values{"Type": "4", "ParentPath": base, "MaxInternalSize": "3221225472"})

		flat := l.convert(child, "flat.vhdx")
		for _, path := range []string{child, flat} {
			require.Contains(l, qemu(l, "info", "-f", "vhdx", path), "3221225472 bytes")
		}
		head := filepath.Join(l.dir, "head")
		qemu(l, "dd", "-O", "raw", "if="+flat, "of="+head, "bs=1M", "count=1")
		qemu(l, "compare", raw, head)

		old := filepath.Join(l.dir, "old.vhd")
		qemu(l, "convert", "-f", "raw", "-O", "vpc", "-o", "force_size=on", raw, old)
		require.NoError(l, l.host.ClearSparse(old))
		qemu(l, "compare", raw, l.convert(old, "new.vhdx"))
	})
}

func TestParents(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		cache := *l
		cache.dir = l.TempDir()
		base := cache.disk("base.vhdx", "")
		child := l.disk("child.vhdx", base)
		m := l.define("a", child)
		require.Contains(l, m.request(running), "0x80070005")
		require.NoError(l, l.host.Grant(cache.dir))
		m.start()
		for _, path := range []string{base, child, l.dir} {
			require.ErrorIs(l, l.host.Remove(path), wmi.ErrInUse)
		}
		require.ErrorIs(l, l.host.Rename(l.file("other"), child), wmi.ErrInUse)
		require.Empty(l, m.request(off))

		l.do(images, "ResizeVirtualHardDisk", wmi.Values{"Path": base, "MaxInternalSize": uint64(2 << 30)})
		require.Contains(l, m.request(running), "0xC03A000E")
		require.NoError(l, l.host.Remove(base))
		require.Contains(l, m.request(running), "0xC03A000D")
	})
}

func TestMerges(t *testing.T) {
	onVirtualTime(t, Config{MergeDelay: time.Minute}, func(l *lab) {
		disk := l.disk("a.vhdx", "")
		m := l.define("a", disk).start()
		checkpoints := func() []wmi.Object {
			return l.all(settingsClass + " WHERE VirtualSystemType = " + wmi.Quote(checkpointType))
		}
		for range 2 {
			l.do(snapshots, "CreateSnapshot", wmi.Values{"AffectedSystem": m.path, "SnapshotType": uint16(2)})
		}
		require.Len(l, l.all(storageClass+" WHERE InstanceID LIKE '%\\\\L'"), 3)
		l.do(snapshots, "DestroySnapshot", wmi.Values{"AffectedSnapshot": checkpoints()[0].Path})
		require.Equal(l, []any{uint64(2), uint64(mergingDisks)}, l.get(m.path)["OperationalStatus"])
		pass(time.Minute)
		require.Equal(l, []any{uint64(2)}, l.get(m.path)["OperationalStatus"])
		require.True(l, strings.HasSuffix(m.part(hardDisk).first("HostResource"), ".avhdx"))
		require.Empty(l, m.request(off))
		require.Empty(l, m.start().request(off), "the chain is whole")

		l.do(management, "DestroySystem", wmi.Values{"AffectedSystem": m.path})
		require.Empty(l, checkpoints())
		require.ErrorIs(l, l.host.Remove(l.dir), wmi.ErrInUse)
		pass(time.Minute)
		left, _ := filepath.Glob(filepath.Join(l.dir, "*"))
		require.Equal(l, []string{disk}, left)
		require.NoError(l, l.host.Remove(l.dir))
	})
}
