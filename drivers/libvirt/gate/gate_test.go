package gate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// These tests cover what the gate refuses. The driver's tests send real migrations through it.

const guest = `<domain type='kvm'><name>n</name><uuid>u</uuid>
<metadata><k:instance xmlns:k='urn:k'><k:folder path='/any'/></k:instance></metadata>
<os><loader>/usr/share/OVMF/code.fd</loader><nvram template='/usr/share/OVMF/vars.fd'>/i/nvram</nvram></os>
<devices><emulator>/usr/bin/qemu</emulator>
<disk type='file' device='disk'><driver type='qcow2'/><source file='/i/disk'/><backingStore/><target dev='vda'/></disk>
<disk type='network' device='disk'><source protocol='nbd' name='a/b'><host socket='/run/v.nbd'/></source></disk>
<disk type='network' device='disk'><source protocol='rbd' name='pool/u_root'><auth><secret uuid='s'/></auth></source>
</disk><disk type='file' device='cdrom'><source file='/i/iso'><seclabel model='dac' relabel='no'/></source><readonly/>
</disk><interface type='ethernet'><target dev='tap1' managed='no'/></interface>
<interface type='vhostuser'><source type='unix' path='/run/switch'/></interface>
<serial type='unix'><source path='/i/serial'/><log file='/i/log'/></serial>
<channel type='unix'><target type='virtio' name='agent'/></channel>
<rng><backend model='random'>/dev/urandom</backend></rng>
</devices><seclabel type='dynamic' model='apparmor'/></domain>`

func permits(id string) (*Permit, error) {
	if id != "u" {
		return nil, errors.New("unexpected")
	}
	return &Permit{Emulators: []string{"/usr/bin/qemu"}, Files: []string{"/i/disk", "/i/nvram", "/i/serial", "/i/log"},
		Reached: []string{"/run/v.nbd", "/run/switch"}, Taps: []string{"tap1"}, ReadOnly: []string{"/i/iso"},
		Names: []string{"n"}, Secrets: []string{"s"},
		Remote: []Remote{{Protocol: "nbd", Name: "a/b", Hosts: []string{""}},
			{Protocol: "rbd", Name: "pool/u_", Prefix: true}}}, nil
}

func TestDefinitions(t *testing.T) {
	t.Parallel()
	require.NoError(t, Permits(permits).Check(guest))
	for _, c := range []struct{ old, changed, want string }{
		{"<uuid>u", "<uuid>other", "unexpected"},
		{"<uuid>u", "<uuid>u<b>2</b>", "uuid/b"},
		{"<name>", "<uuid>other</uuid><name>", "one uuid"},
		{"type='kvm'", "type='lxc'", "domain@type"},
		{"<os>", "<q:commandline xmlns:q='urn:q'/><os>", "commandline"},
		{"<os>", "<features><q:x xmlns:q='urn:q'/></features><os>", "features/x"},
		{"<os>", "<sysinfo type='fwcfg'><entry file='secret'/></sysinfo><os>", "entry@file"},
		{"<os>", "<os><kernel>/etc/x</kernel>", "os/kernel"},
		{"<os>", "<os><acpi><table>/etc/x</table></acpi>", "os/acpi"},
		{"/usr/share/OVMF/code", "/usr/share/../../etc/x", "os/loader"},
		{"/usr/share/OVMF/vars", "/etc/x", "nvram@template"},
		{"/i/nvram<", "/i/nvram<!-- -->.x<", "os/nvram"},
		{"/i/nvram<", "/i/nvram<b>.x</b><", "nvram/b"},
		{"/usr/bin/qemu", "/bin/sh", "emulator"},
		{"<devices>", "<devices><hostdev/>", "hostdev"},
		{"<devices>", "<devices><filesystem/>", "filesystem"},
		{"<devices>", "<devices><input type='evdev'><source dev='/dev/input/event0'/></input>", "source@dev"},
		{"<devices>", "<devices><tpm><backend type='passthrough'/></tpm>", "backend@type"},
		{"/i/disk", "/etc/x", "source@file"},
		{"/i/disk", "etc", "source@file"},
		{"/i/disk", "/i/disk/../incoming", "source@file"},
		{"/i/disk", "/run/switch", "source@file"},
		{"file='/i/disk'", "file='/i/disk' xml:file='/etc/x'", "source@file"},
		{"device='disk'", "device='lun'", "disk@device"},
		{"type='file'", "type='volume'", "disk@type"},
		{"<backingStore/>", "", "lacks an empty backingStore"},
		{"<backingStore/>", "<backingStore><source file='/i/disk'/></backingStore>", "backingStore/source"},
		{"<readonly/>", "", "source@file"},
		{"relabel='no'", "relabel='yes'", "source@file"},
		{"/i/log", "/i/iso", "log@file"},
		{"<name>", "<name>../", "domain/name"},
		{"<name>n", "<name>theirs", "domain/name"},
		{"a/b", "a/bc", "not the guest's"},
		{"pool/u_", "pool/v_", "not the guest's"},
		{"<auth>", "<host name='other'/><auth>", "not the guest's"},
		{"<auth>", "<identity user='root'/><auth>", "identity@user"},
		{"uuid='s'", "uuid='t'", "secret@uuid"},
		{"uuid='s'", "usage='t'", "secret@usage"},
		{"<devices>", "<devices><graphics type='vnc'><gl enable='yes'/></graphics>", "graphics/gl"},
		{"<devices>", "<devices><video><driver name='vhostuser'/></video>", "driver@name"},
		{"'nbd'", "'ssh'", "source@protocol"},
		{"/run/v.nbd", "/run/other.nbd", "host@socket"},
		{"'ethernet'", "'bridge'", "interface@type"},
		{" type='ethernet'", "", "interface@type"},
		{"tap1", "tap2", "target@dev"},
		{" managed='no'", "", "does not manage"},
		{"</interface>", "<script/></interface>", "script"},
		{"</interface>", "<source><route/></source></interface>", "source/route"},
		{"/i/serial", "/run/switch", "source@path"},
		{"<serial type='unix'", "<serial type='tcp'", "serial@type"},
		{"/i/log", "/etc/x", "log@file"},
		{"'agent'", "'../../x'", "target@name"},
		{"/dev/urandom", "/dev/mem", "rng/backend"},
		{"'dynamic'", "'static'", "seclabel@type"},
		{"'dynamic'", "'none'", "seclabel@type"},
		{"<domain", "<!DOCTYPE domain><domain", "declaration"},
		{"<domain", "<?xml version='1.0'?><domain", "declaration"},
		{"</domain>", "</domain><domain/>", "one valid element"},
		{"</domain>", "", "one valid element"},
		{"<metadata>", "<metadata>" + strings.Repeat("<a>", maxDepth), "too deeply"},
	} {
		require.Contains(t, guest, c.old)
		require.ErrorContains(t, Permits(permits).Check(strings.Replace(guest, c.old, c.changed, 1)), c.want, c.changed)
	}
}

// encode returns numbers and texts in XDR.
func encode(values ...any) (data []byte) {
	for _, v := range values {
		if text, ok := v.(string); ok {
			data = binary.BigEndian.AppendUint32(data, uint32(len(text)))
			data = append(data, text+"\x00\x00\x00"[:padding(len(text))]...)
		} else {
			data = binary.BigEndian.AppendUint32(data, uint32(v.(int)))
		}
	}
	return data
}

func call(program, procedure int, args ...any) []byte {
	body := encode(args...)
	return append(encode(headerSize+len(body), program, 1, procedure, 0, 0, 0), body...)
}

// phase returns a call with one parameter.
func phase(procedure int, name, value, cookie string) []byte {
	const typeString = 7
	return call(programRemote, procedure, 1, name, typeString, value, cookie, 0, 0)
}

func newGate(source, libvirtd io.ReadWriter) *Gate {
	return &Gate{Source: source, Libvirtd: libvirtd, Permits: permits, Log: hclog.NewNullLogger(), guest: "u"}
}

// relay returns what becomes of calls. The one that starts QEMU passes last.
func relay(calls []byte) (passed, answers []byte, err error) {
	var toLibvirtd, toSource bytes.Buffer
	g := newGate(struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(calls), &toSource}, &toLibvirtd)
	started, last := make(chan struct{}), make(chan func())
	close(started)
	g.TrustingSource = func(start func()) error {
		last <- start
		return nil
	}
	if err = g.passCalls(started); g.prepared {
		(<-last)()
	}
	return toLibvirtd.Bytes(), toSource.Bytes(), err
}

func TestCalls(t *testing.T) {
	t.Parallel()
	const programQEMU, procDefine = 0x20008087, 11
	cookie := func(domain string) string { return "<qemu-migration>" + domain + "</qemu-migration>\x00" }
	greedy := strings.Replace(guest, "/i/disk", "/etc/x", 1)
	for _, c := range []struct {
		call []byte
		want string // "" if it passes
	}{
		{call(programKeepalive, 1), ""},
		{call(programRemote, procOpen, 1, "qemu:///system", 0), ""},
		{phase(procMigratePrepare, "destination_xml", guest, ""), ""},
		{phase(procMigrateFinish, "migrate_uri", "tcp:host", cookie(guest)), ""},
		{phase(procMigrateFinish, "destination_name", "n", ""), ""},
		{phase(procMigrateFinish, "destination_name", "theirs", ""), "not that of instance u"},
		{call(programQEMU, procOpen), "program 0x20008087"},
		{call(programRemote, procDefine, guest), "procedure 11"},
		{call(programRemote, procOpen, 1, "qemu+ext:///system?command=x", 0), "URI"},
		{call(programRemote, procOpen, 0, 0), "URI"},
		{call(programRemote, procOpen, 1, 1<<31-1), "malformed"},
		{call(programRemote, procMigratePrepare, 1<<31-1), "malformed"},
		{call(programRemote, procMigratePrepare, 1, "bandwidth", 99, 0, ""), "malformed"},
		{phase(procMigratePrepare, "destination_xml", greedy, ""), "source@file"},
		{phase(procMigratePrepare, "persistent_xml", greedy, ""), "source@file"},
		{phase(procMigratePrepare, "migrate_uri", "unix:/x", ""), "migrate_uri"},
		{phase(procMigratePrepare, "destination_name", "../x", ""), "destination_name"},
		{phase(procMigratePrepare, "disks_uri", "unix:/x", ""), "disks_uri"},
		{phase(procMigrateFinish, "destination_name", "n", cookie(guest+greedy)), "source@file"},
	} {
		passed, answers, err := relay(c.call)
		require.ErrorIs(t, err, io.EOF)
		if c.want == "" {
			require.Empty(t, string(answers))
			require.Equal(t, c.call, passed)
		} else {
			require.Empty(t, passed, c.want)
			require.Contains(t, string(answers), c.want)
		}
	}
	for _, size := range []int{0, maxMessage + 1} {
		_, _, err := relay(encode(size, programRemote, 1, procClose, 0, 0, 0))
		require.ErrorContains(t, err, "a message has")
	}
}

func TestQEMUStartsWhileOnlyTheSourceIsTrusted(t *testing.T) {
	t.Parallel()
	pipe := func() (near, far net.Conn) {
		near, far = net.Pipe()
		t.Cleanup(func() { _ = far.Close() })
		require.NoError(t, far.SetDeadline(time.Now().Add(time.Minute)))
		return near, far
	}
	passes := func(from, to net.Conn, sent []byte) []byte {
		if sent != nil {
			_, err := from.Write(sent)
			require.NoError(t, err)
		}
		m, err := readMessage(to)
		require.NoError(t, err)
		return m.raw
	}
	toSource, source := pipe()
	toLibvirtd, libvirtd := pipe()
	g := newGate(toSource, toLibvirtd)
	turn, released := make(chan struct{}), make(chan struct{})
	g.TrustingSource = func(start func()) error {
		<-turn
		start()
		close(released)
		return nil
	}
	go g.Relay()
	prepare, ping := phase(procMigratePrepare, "destination_xml", guest, ""), call(programKeepalive, 1)
	_, err := source.Write(prepare)
	require.NoError(t, err)
	require.Equal(t, ping, passes(source, libvirtd, ping))
	require.Contains(t, string(passes(source, source, prepare)), "for one guest")

	close(turn)
	require.Equal(t, prepare, passes(source, libvirtd, nil))
	require.Equal(t, ping, passes(libvirtd, source, ping))
	select {
	case <-released:
		t.Fatal("other hosts are trusted before QEMU has started")
	default:
	}
	answer := call(programRemote, procMigratePrepare)
	require.Equal(t, answer, passes(libvirtd, source, answer))
	<-released
}

// What has passed once passes again as it is.
func FuzzRelay(f *testing.F) {
	f.Add(phase(procMigratePrepare, "destination_xml", guest, "<c>"+guest+"</c>"))
	f.Add(call(programRemote, procOpen, 1, "qemu:///system", 0))
	f.Fuzz(func(t *testing.T, calls []byte) {
		passed, _, _ := relay(calls)
		again, answers, _ := relay(passed)
		require.Empty(t, answers)
		require.Equal(t, passed, again)
	})
}
