package simulator

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// beginMigration sends a VM with at most one hard disk to the peer "B".
func (m *machine) beginMigration(to *lab, migrationType uint16) (props, wmi.Path) {
	how := wmi.Values{"MigrationType": migrationType}
	args := wmi.Values{
		"ComputerSystem": m.path, "DestinationHost": "B",
		"MigrationSettingData": wmi.Settings{Class: "Msvm_VirtualSystemMigrationSettingData", Values: how},
		"NewSystemSettingData": wmi.Settings{Class: settingsClass, Values: wmi.Values{
			"InstanceID": "Microsoft:" + m.id, "ConfigurationDataRoot": to.dir,
		}},
	}
	if migrationType == migrateStorage {
		how["DestinationPlannedVirtualSystemId"] = m.id
		disk := m.one(storageClass + " WHERE InstanceID = " + wmi.Quote(m.part(hardDisk).text("InstanceID"))).Settings()
		disk.Values["HostResource"] = []string{filepath.Join(to.dir, "root.vhdx")}
		args["NewResourceSettingData"] = []wmi.Settings{disk}
	}
	return m.begin(m.one(migrations).Path, "MigrateVirtualSystemToHost", args)
}

// testMigration moves a paused VM with a parent, a DVD, a LUN and a port. Both hosts have AnyStorage.
func testMigration(a, b *lab) {
	base := a.disk("base.vhdx", "")
	m := a.define(awkward, a.disk("root.vhdx", base))
	m.add(dvd, wmi.Values{"Parent": m.drive(dvdDrive, wmi.Values{}), "HostResource": []string{a.file("cd.iso")}})
	a.logIn("iqn.a", "")
	m.drive(physicalDrive, wmi.Values{"HostResource": []string{a.lun(3)}})
	port := m.add(connection, wmi.Values{
		"Parent": m.add(adapter, wmi.Values{}), "HostResource": []wmi.Path{a.one(switchClass).Path},
	})
	a.do(management, "AddFeatureSettings", wmi.Values{
		"AffectedConfiguration": port, "FeatureSettings": []wmi.Settings{{Class: securityClass}},
	})
	require.Empty(a, m.start().request(paused))

	require.Empty(a, m.wait(m.beginMigration(b, migrateStaged)))
	require.Contains(a, m.wait(m.beginMigration(b, migrateStaged)), "has a VM")
	b.one(plannedClass)
	planned := b.find(awkward)
	fails := func(text string) {
		a.Helper()
		require.Contains(a, m.wait(m.beginMigration(b, migrateStorage)), text)
		require.NoFileExists(a, filepath.Join(b.dir, "root.vhdx"))
	}
	fails("physical disk")
	b.logIn("iqn.a", "")
	require.Empty(b, planned.modify(physicalDrive, "HostResource", b.lun(4)))
	fails("another disk")
	require.Len(b, b.host.Violations(), 1)
	require.Empty(b, planned.modify(physicalDrive, "HostResource", b.lun(3)))
	fails("base.vhdx")
	require.NoError(b, os.Link(base, filepath.Join(b.dir, "base.vhdx")))
	require.NoError(b, b.host.ClearSparse(base))
	fails("cd.iso")
	require.Empty(b, planned.modify(dvd, "HostResource", b.file("cd.iso")))

	require.Empty(a, m.wait(m.beginMigration(b, migrateStorage)))
	require.Empty(a, a.host.VMs())
	require.NoFileExists(a, filepath.Join(a.dir, "root.vhdx"))
	require.Empty(b, b.all(plannedClass))
	arrived := b.find(awkward)
	require.Equal(b, m.id, arrived.id)
	require.Equal(b, paused, arrived.state())
	require.True(b, b.one(switchClass).Path.Is(wmi.Path(arrived.part(connection).first("HostResource"))))
	require.Contains(b, arrived.part(hardDisk).text("Parent"), `\\B\`)
	b.one(securityClass)
	require.ErrorIs(b, b.host.Remove(filepath.Join(b.dir, "root.vhdx")), wmi.ErrInUse)
	require.Empty(a, a.host.Violations())
}

func TestMigration(t *testing.T) {
	onVirtualTime(t, Config{Name: "A", AnyStorage: true}, func(a *lab) {
		b := newLab(a.T, Config{Name: "B", AnyStorage: true})
		a.host.AddPeer("b", b.host)
		testMigration(a, b)
	})
}

func TestMigrationFails(t *testing.T) {
	onVirtualTime(t, Config{Switches: []string{"private"}, MigrationDelay: time.Second}, func(a *lab) {
		m := a.define("a")
		to := a.one(switchClass + " WHERE ElementName = 'private'").Path
		m.add(connection, wmi.Values{"Parent": m.add(adapter, wmi.Values{}), "HostResource": []wmi.Path{to}})
		info := m.start().do(migrations, "GetSystemCompatibilityInfo", wmi.Values{"ComputerSystem": m.path})
		data, err := wmi.Decode[struct{ CompatibilityInfo []byte }](wmi.Object{Values: wmi.Values(info)})
		require.NoError(a, err)
		require.Contains(a, m.wait(m.beginMigration(a, migrateVM)), "cannot be reached")
		for reason, config := range map[string]Config{
			"vendor": {Vendor: "AMD"}, "version": {VMVersion: 9}, "switch": {},
		} {
			b := newLab(a.T, config)
			a.host.AddPeer("B", b.host)
			require.Contains(a, m.wait(m.beginMigration(b, migrateVM)), reason)
			out, _, err := b.host.Invoke(a.Context(), b.one(migrations).Path, "CheckSystemCompatibilityInfo",
				wmi.Values{"CompatibilityInfo": data.CompatibilityInfo})
			require.NoError(a, err)
			require.Equal(a, reason == "switch", out["Reasons"] == nil)
		}

		b := newLab(a.T, Config{Switches: []string{"private"}})
		a.host.AddPeer("B", b.host)
		a.host.Inject(Fault{Kind: PeerUnreachable})
		require.Contains(a, m.wait(m.beginMigration(b, migrateVM)), "cannot be reached")
		out, job := m.beginMigration(b, migrateVM)
		found := a.one("Msvm_MigrationJob WHERE JobState < 7 AND VirtualSystemName = " + wmi.Quote(m.id))
		require.Equal(a, job, found.Path)
		a.begin(job, "RequestStateChange", wmi.Values{"RequestedState": uint16(4)})
		require.Contains(a, m.wait(out, job), "canceled")
		b.host.SetMigration(false)
		require.Contains(a, m.wait(m.beginMigration(b, migrateVM)), "disabled")
		require.Empty(a, b.host.VMs())
		require.Equal(a, running, m.state())
	})
}
