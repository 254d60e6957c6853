package simulator

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// The tests of package probe cover the states of VMs and the refused calls.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	management = "Msvm_VirtualSystemManagementService"
	images     = "Msvm_ImageManagementService"
	snapshots  = "Msvm_VirtualSystemSnapshotService"
	migrations = "Msvm_VirtualSystemMigrationService"

	awkward = `it's "a" <b> & c\d %_[x]`
	pipe    = `\\.\pipe\test`
)

// lab calls a host, which has been granted dir.
type lab struct {
	*testing.T
	host    *Host
	service wmi.Service
	dir     string
}

func newLab(t *testing.T, config Config) *lab {
	config.Switches = append(config.Switches, "external")
	h := New(config)
	t.Cleanup(h.Stop)
	l := &lab{t, h, h, t.TempDir()}
	require.NoError(t, h.Grant(l.dir))
	return l
}

// onVirtualTime runs a test with a new host.
func onVirtualTime(t *testing.T, config Config, test func(l *lab)) {
	testtool.Need(t, "qemu-img")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newLab(t, config)) })
}

// pass lets virtual time pass.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (l *lab) query(namespace wmi.Namespace, wql string) []wmi.Object {
	l.Helper()
	found, err := l.service.Query(l.Context(), namespace, wql)
	require.NoError(l, err)
	return found
}

func (l *lab) all(from string) []wmi.Object {
	l.Helper()
	return l.query(wmi.Virtualization, "SELECT * FROM "+from)
}

func (l *lab) one(from string) wmi.Object {
	l.Helper()
	found := l.all(from)
	require.Len(l, found, 1)
	return found[0]
}

func (l *lab) get(path wmi.Path) props {
	l.Helper()
	o, err := l.service.Get(l.Context(), path)
	require.NoError(l, err)
	return props(o.Values)
}

// begin invokes a method, and returns its out parameters and the path of its job, if it has one.
func (l *lab) begin(path wmi.Path, method string, args wmi.Values) (props, wmi.Path) {
	l.Helper()
	out, code, err := l.service.Invoke(l.Context(), path, method, args)
	require.NoError(l, err)
	require.Contains(l, []uint32{0, codeJobStarted}, code)
	return props(out), wmi.Path(props(out).text("Job"))
}

// wait returns the error text of a job that has ended, or "".
func (l *lab) wait(_ props, job wmi.Path) (failure string) {
	l.Helper()
	for deadline := time.After(testwait.Timeout); job != ""; {
		if j := l.get(job); j.number("JobState") >= jobCompleted {
			return j.text("ErrorDescription")
		}
		select {
		case <-time.After(time.Millisecond):
		case <-deadline:
			l.Fatal("the job does not end")
		}
	}
	return ""
}

func (l *lab) do(service, method string, args wmi.Values) props {
	l.Helper()
	out, job := l.begin(l.one(service).Path, method, args)
	require.Empty(l, l.wait(out, job))
	return out
}

func (l *lab) disk(name, parent string) string {
	l.Helper()
	path := filepath.Join(l.dir, name)
	values := wmi.Values{"Format": uint16(3), "Path": path, "Type": uint16(3), "MaxInternalSize": uint64(1 << 30),
		"BlockSize": uint32(0), "LogicalSectorSize": uint32(0)}
	if parent != "" {
		values["Type"], values["ParentPath"] = uint16(4), parent
	}
	l.do(images, "CreateVirtualHardDisk", wmi.Values{
		"VirtualDiskSettingData": wmi.Settings{Class: diskClass, Values: values},
	})
	return path
}

func (l *lab) file(name string) string {
	path := filepath.Join(l.dir, name)
	require.NoError(l, os.WriteFile(path, []byte(name), 0o600))
	return path
}

// machine is a VM of generation 2 with a SCSI controller.
type machine struct {
	*lab
	id                   string
	path, settings, scsi wmi.Path
	drives               byte
}

func (l *lab) define(name string, disks ...string) *machine {
	l.Helper()
	l.do(management, "DefineSystem", wmi.Values{"SystemSettings": wmi.Settings{Class: settingsClass, Values: wmi.Values{
		"ElementName": name, "VirtualSystemSubType": generation2, "AutomaticStartupAction": uint16(2),
	}}})
	m := l.find(name)
	m.scsi = m.add(scsiController, wmi.Values{})
	for _, disk := range disks {
		m.add(hardDisk, wmi.Values{"Parent": m.drive(diskDrive, wmi.Values{}), "HostResource": []string{disk}})
	}
	return m
}

func (l *lab) find(name string) *machine {
	l.Helper()
	system := l.one("CIM_ComputerSystem WHERE ElementName = " + wmi.Quote(name))
	id := props(system.Values).text("Name")
	settings := l.one(settingsClass + " WHERE InstanceID = 'Microsoft:" + id + "'")
	return &machine{lab: l, id: id, path: system.Path, settings: settings.Path}
}

func (m *machine) addition(k *kind, values wmi.Values) wmi.Values {
	values["ResourceType"], values["ResourceSubType"] = uint16(k.resourceType), subTypePrefix+k.subType
	return wmi.Values{
		"AffectedConfiguration": m.settings, "ResourceSettings": []wmi.Settings{{Class: k.class, Values: values}},
	}
}

func (m *machine) add(k *kind, values wmi.Values) wmi.Path {
	m.Helper()
	return wmi.Path(m.do(management, "AddResourceSettings", m.addition(k, values)).first("ResultingResourceSettings"))
}

func (m *machine) drive(k *kind, values wmi.Values) wmi.Path {
	m.Helper()
	values["Parent"], values["AddressOnParent"] = m.scsi, string('0'+m.drives)
	m.drives++
	return m.add(k, values)
}

func (m *machine) part(k *kind) props {
	m.Helper()
	return props(m.all(k.class + " WHERE InstanceID LIKE " + wmi.Prefix("Microsoft:"+m.id) +
		" AND ResourceSubType = " + wmi.Quote(subTypePrefix+k.subType))[0].Values)
}

func (m *machine) change(k *kind, property, value string) []wmi.Settings {
	return []wmi.Settings{{Class: k.class, Values: wmi.Values{
		"InstanceID": m.part(k).text("InstanceID"), property: []string{value},
		"ResourceType": uint16(k.resourceType), "ResourceSubType": subTypePrefix + k.subType,
	}}}
}

func (m *machine) modify(k *kind, property, value string) (failure string) {
	return m.wait(m.begin(m.one(management).Path, "ModifyResourceSettings", wmi.Values{
		"ResourceSettings": m.change(k, property, value),
	}))
}

func (m *machine) withPipe() *machine {
	m.modify(serialPort, "Connection", pipe) // the first try can fail
	require.Empty(m, m.modify(serialPort, "Connection", pipe))
	return m
}

func (m *machine) beginRequest(state uint16) (props, wmi.Path) {
	m.Helper()
	return m.begin(m.path, "RequestStateChange", wmi.Values{"RequestedState": state})
}

func (m *machine) request(state uint16) (failure string) { return m.wait(m.beginRequest(state)) }

func (m *machine) start() *machine {
	m.Helper()
	require.Empty(m, m.request(running))
	return m
}

func (m *machine) state() int { return int(m.get(m.path).number("EnabledState")) }
