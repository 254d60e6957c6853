package simulator

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

func (l *lab) connect(iqn, secret string) wmi.Code {
	_, _, err := l.service.Invoke(l.Context(), wmi.Storage.Class(targetClass), "Connect", wmi.Values{
		"NodeAddress": iqn, "AuthenticationType": "ONEWAYCHAP", "ChapUsername": "user", "ChapSecret": secret,
	})
	return wmi.CodeOf(err)
}

func (l *lab) rescan() {
	l.begin(wmi.Storage.Class("MSFT_StorageSetting"), "UpdateHostStorageCache", nil)
}

func (l *lab) logIn(iqn, secret string) {
	l.begin(wmi.Storage.Class("MSFT_iSCSITargetPortal"), "New", wmi.Values{"TargetPortalAddress": "192.0.2.1"})
	require.Zero(l, l.connect(iqn, secret))
	l.rescan()
}

// lun returns the path of the Msvm_DiskDrive of the only LUN with a number.
func (l *lab) lun(n int) string {
	disks := l.query(wmi.CIMV2, fmt.Sprint("SELECT * FROM Win32_DiskDrive WHERE SCSILogicalUnit = ", n))
	require.Len(l, disks, 1)
	return string(l.one(fmt.Sprint("Msvm_DiskDrive WHERE DriveNumber = ", disks[0].Values["Index"])).Path)
}

func TestISCSI(t *testing.T) {
	onVirtualTime(t, Config{NewDiskPolicy: 1}, func(l *lab) {
		l.host.AddTarget("192.0.2.1", "iqn.a", "user", "secret", 1)
		require.Equal(l, targetNotFound, l.connect("iqn.a", "secret"))
		l.logIn("iqn.a", "secret")
		require.Equal(l, alreadyLoggedIn, l.connect("iqn.a", "secret"))
		disks := func() []wmi.Object {
			session := l.query(wmi.Storage, "SELECT * FROM "+sessionClass)[0]
			found, err := l.host.Associated(l.Context(), session.Path, "MSFT_iSCSISessionToDisk", "MSFT_Disk")
			require.NoError(l, err)
			return found
		}
		l.host.AddTarget("192.0.2.1", "iqn.a", "user", "secret", 5)
		require.Len(l, disks(), 1)
		l.rescan()
		require.Len(l, disks(), 2)
		require.Empty(l, l.all("Msvm_DiskDrive"))
		l.begin(disks()[1].Path, "Offline", nil)

		m := l.define("a")
		m.drive(physicalDrive, wmi.Values{"HostResource": []string{l.lun(5)}})
		m.start()
		target := l.query(wmi.Storage, "SELECT * FROM "+targetClass+" WHERE IsConnected = TRUE")[0].Path
		_, _, err := l.host.Invoke(l.Context(), target, "Disconnect", nil)
		require.Equal(l, sessionBusy, wmi.CodeOf(err))

		l.host.PowerCut()
		require.Empty(l, l.host.Sessions())
		l.logIn("iqn.a", "secret")
		l.begin(disks()[1].Path, "Offline", nil)
		require.Contains(l, m.request(running), "0x80070002")
		require.Empty(l, m.modify(physicalDrive, "HostResource", l.lun(5)))
		require.Empty(l, m.start().request(off))
		require.Equal(l, []string{"iqn.a"}, l.host.Sessions())
		l.begin(target, "Disconnect", nil)
		require.Empty(l, l.host.Sessions())
		require.Equal(l, authenticationFailed, l.connect("iqn.a", "wrong"))
	})
}

func TestSMB(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		l.disk("volume.vhdx", "")
		l.host.AddShare(`\\files\volumes`, l.dir, "user", "secret")
		mapShare := func(password string) wmi.Code {
			_, _, err := l.host.Invoke(l.Context(), wmi.SMB.Class(mappingClass), "Create", wmi.Values{
				"RemotePath": `\\files\volumes`, "UserName": "user", "Password": password,
			})
			return wmi.CodeOf(err)
		}
		require.Equal(l, logonFailure, mapShare("wrong"))
		require.Zero(l, mapShare("secret"))
		wql := "SELECT * FROM " + mappingClass + " WHERE RemotePath = " + wmi.Quote(`\\files\volumes`)
		require.Len(l, l.query(wmi.SMB, wql), 1)
		m := l.define("a", `\\files\volumes\volume.vhdx`).start()
		l.host.PowerCut()
		require.Contains(l, m.request(running), "0x8007052E")
	})
}

func TestAnyStorage(t *testing.T) {
	onVirtualTime(t, Config{AnyStorage: true}, func(l *lab) {
		l.logIn("iqn.any", "")
		m := l.define("a", `\\any\share\dir\volume.vhdx`)
		m.drive(physicalDrive, wmi.Values{"HostResource": []string{l.lun(7)}})
		m.start()
		l.host.Stop()
		require.NoDirExists(l, l.host.scratch)
	})
}
