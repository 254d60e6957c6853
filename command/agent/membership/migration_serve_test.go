package membership

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestLibvirtIsReachedOnlyFromTheSourceOfAMigration(t *testing.T) {
	t.Parallel()
	root, _, err := ca.New("test", 48*time.Hour)
	require.NoError(t, err)
	m := &Member{authority: &authority{Authority: root},
		cfg: Config{Lifetime: time.Hour, Logger: hclog.NewNullLogger()}}
	dirs := map[structs.HostID]MigrationDir{"own": MigrationDir(t.TempDir()), "other": MigrationDir(t.TempDir())}
	certify := func(host structs.HostID, peers ...party) {
		files := dirs[host].libvirt()
		csr, err := files.csr()
		require.NoError(t, err)
		answer, err := m.issue("libvirt", &migrationRequest{HostID: host, Names: []string{"127.0.0.1"}}, csr, peers)
		require.NoError(t, err)
		require.NoError(t, files.install(&answer))
	}
	certify("own")
	certify("other")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	reached := make(chan net.Conn, 1)
	go (&Migration{Member: m, Dir: dirs["own"], Dial: func(context.Context) (net.Conn, error) {
		near, far := net.Pipe()
		reached <- far
		return near, nil
	}}).serve(t.Context(), l)
	connect := func(end int) (net.Conn, error) {
		files := dirs["other"].libvirt()
		pair, err := tls.LoadX509KeyPair(files.certs[end], files.keys[end])
		require.NoError(t, err)
		conn, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }})
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		_, err = conn.Read(make([]byte, 1))
		return conn, err
	}
	_, err = connect(0)
	require.Error(t, err, "without a migration")

	certify("own", party{"other", ca.Accepting})
	for end := range ends {
		_, err = connect(end)
		require.Error(t, err, "from the destination")
	}

	certify("own", party{"other", ca.Connecting})
	conn, err := connect(0)
	require.NoError(t, err)
	libvirt := <-reached
	call := func(procedure uint32) [7]uint32 { return [7]uint32{28, 0x20008086, 1, procedure} }
	const defineDomain, listLogins = 11, 66
	require.NoError(t, binary.Write(conn, binary.BigEndian, [][7]uint32{call(defineDomain), call(listLogins)}))
	var passed [7]uint32
	require.NoError(t, binary.Read(libvirt, binary.BigEndian, &passed))
	require.Equal(t, call(listLogins), passed)
	refusal := make([]byte, 1000)
	n, err := conn.Read(refusal)
	require.NoError(t, err)
	require.Contains(t, string(refusal[:n]), "procedure 11 is not allowed")

	certify("own")
	_, err = io.WriteString(libvirt, "!")
	require.NoError(t, err)
	if !testing.Short() { // it takes answerTimeout
		rest, _ := io.ReadAll(conn)
		require.Equal(t, "!", string(rest))
		_, err = libvirt.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	}
}
