package membership

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// pipedLibvirt expects each guest, and hands each connection to the test.
type pipedLibvirt chan net.Conn

func (l pipedLibvirt) Dial(context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	l <- far
	return near, far.SetDeadline(time.Now().Add(time.Minute))
}

func (pipedLibvirt) Permit(id string) (*gate.Permit, error) {
	return &gate.Permit{Names: []string{id}}, nil
}

// arrivals has the host "own", which accepts migrations, and the host "other".
type arrivals struct {
	t       *testing.T
	hosts   map[structs.HostID]*Migration
	address string
	reached pipedLibvirt
	sources map[structs.InstanceID]structs.HostID
}

func newArrivals(t *testing.T) *arrivals {
	root, _, err := ca.New("test", 48*time.Hour)
	require.NoError(t, err)
	m := &Member{authority: &authority{Authority: root},
		cfg: Config{Lifetime: time.Hour, Logger: hclog.NewNullLogger()}}
	a := &arrivals{t: t, hosts: map[structs.HostID]*Migration{}, reached: make(pipedLibvirt, 1)}
	for _, id := range []structs.HostID{"own", "other"} {
		a.hosts[id] = &Migration{Member: m, Dir: MigrationDir(t.TempDir()),
			Libvirt: func() (Libvirt, error) { return a.reached, nil }}
		a.certify(id)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	a.address = l.Addr().String()
	go a.hosts["own"].serve(t.Context(), l)
	return a
}

func (a *arrivals) certify(host structs.HostID, peers ...party) {
	c := a.hosts[host]
	issue := func(program string, files fileSet) issued {
		csr, err := files.csr()
		require.NoError(a.t, err)
		request := &migrationRequest{HostID: host, Names: []string{"127.0.0.1"}}
		answer, err := c.Member.issue(program, request, csr, peers)
		require.NoError(a.t, err)
		return answer
	}
	answer := &migrationResponse{issue("libvirt", c.Dir.libvirt()), issue("qemu", c.Dir.qemu()), a.sources}
	require.NoError(a.t, c.trust.set(c.Dir, answer))
}

// connect connects "other" to "own" with its certificate for one end.
func (a *arrivals) connect(end int) (net.Conn, error) {
	files := a.hosts["other"].Dir.libvirt()
	pair, err := tls.LoadX509KeyPair(files.certs[end], files.keys[end])
	require.NoError(a.t, err)
	conn, err := tls.Dial("tcp", a.address, &tls.Config{InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }})
	require.NoError(a.t, err)
	a.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(a.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = conn.Read(make([]byte, 1))
	return conn, err
}

// message returns a message of libvirt's protocol with numbers and texts.
func message(procedure uint32, args ...any) []byte {
	var body []byte
	for _, arg := range args {
		if text, ok := arg.(string); ok {
			body = append(binary.BigEndian.AppendUint32(body, uint32(len(text))), text...)
			body = append(body, make([]byte, -len(text)&3)...)
		} else {
			body = binary.BigEndian.AppendUint32(body, uint32(arg.(int)))
		}
	}
	header, _ := binary.Append(nil, binary.BigEndian, [7]uint32{28 + uint32(len(body)), 0x20008086, 1, procedure})
	return append(header, body...)
}

// exchange writes a message to one connection, and returns the next that arrives at another.
func exchange(t *testing.T, from, to net.Conn, sent []byte) string {
	_, err := from.Write(sent)
	require.NoError(t, err)
	got := make([]byte, 1000)
	n, err := to.Read(got)
	require.NoError(t, err)
	return string(got[:n])
}

func TestSourceReachesOnlyItsOwnGuests(t *testing.T) {
	t.Parallel()
	a := newArrivals(t)
	a.sources = map[structs.InstanceID]structs.HostID{"mine": "other", "your": "third"}
	peers := []party{{"other", ca.Connecting}, {"third", ca.Connecting}, {"x other", ca.Accepting}}
	a.certify("own", peers...)
	trusted := func() (names []string) {
		for _, authority := range a.hosts["own"].Dir.qemu().trusted()[len(ends):] {
			names = append(names, authority.Subject.CommonName)
		}
		return names
	}
	conn, err := a.connect(0)
	require.NoError(t, err)
	libvirt := <-a.reached
	const prepare, finish, typeString = 303, 306, 7
	begin := func(id string) []byte {
		return message(prepare, 1, "destination_xml", typeString, "<domain type='kvm'><uuid>"+id+"</uuid></domain>", "")
	}
	end := func(name string) []byte { return message(finish, 1, "destination_name", typeString, name, "") }
	require.Contains(t, exchange(t, conn, conn, begin("your")), `the instance "your" from host other`)
	require.Contains(t, exchange(t, conn, conn, end("your")), `the instance "your" from host other`)

	require.Equal(t, string(begin("mine")), exchange(t, conn, libvirt, begin("mine")))
	a.certify("own", peers...) // an update while QEMU starts
	require.Equal(t, []string{"migration qemu 2 other"}, trusted())
	exchange(t, libvirt, conn, message(prepare))
	require.Eventually(t, func() bool { return len(trusted()) == len(peers) }, time.Minute, 10*time.Millisecond)
	require.Contains(t, exchange(t, conn, conn, end("your")), "is not that of instance mine")
	require.Equal(t, string(end("mine")), exchange(t, conn, libvirt, end("mine")))
	a.certify("own") // waits for the last write
}

func TestNoQEMUStartsWhileItWouldTrustOthers(t *testing.T) {
	t.Parallel()
	a := newArrivals(t)
	a.certify("own", party{"other", ca.Connecting}, party{"third", ca.Connecting})
	own := a.hosts["own"]
	dir := filepath.Join(string(own.Dir), "qemu")
	require.NoError(t, errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
	require.Error(t, own.trust.whileOnly(own.Dir, "other", func() { t.Error("QEMU has started") }))
}

func TestLibvirtIsReachedOnlyFromTheSourceOfAMigration(t *testing.T) {
	t.Parallel()
	a := newArrivals(t)
	_, err := a.connect(0)
	require.Error(t, err, "without a migration")

	a.certify("own", party{"other", ca.Accepting})
	for end := range ends {
		_, err = a.connect(end)
		require.Error(t, err, "from the destination")
	}

	a.certify("own", party{"other", ca.Connecting})
	conn, err := a.connect(0)
	require.NoError(t, err)
	libvirt := <-a.reached
	const defineDomain, listLogins = 11, 66
	require.Contains(t, exchange(t, conn, conn, message(defineDomain)), "procedure 11 is not allowed")
	require.Equal(t, string(message(listLogins)), exchange(t, conn, libvirt, message(listLogins)))

	a.certify("own")
	_, err = libvirt.Write(message(listLogins))
	require.NoError(t, err)
	if !testing.Short() { // it takes answerTimeout
		rest, _ := io.ReadAll(conn)
		require.Equal(t, message(listLogins), rest)
		_, err = libvirt.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	}
}
