package conformance

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// markAt is where the suite writes to a disk: behind the boot sector, and across a multiple of 64 KiB.
const markAt = 64<<10 - 512

func mark(name string) []byte { return bytes.Repeat([]byte(name), 1024)[:1024] }

func checkOpenDisks(s *session) {
	if !s.has(driver.MethodOpenDisks) {
		return
	}
	spec, names := s.spec(false), []string{driver.RootDisk}
	if s.h.Volume != nil {
		spec.Volumes = []driver.Volume{s.volume()}
		names = []string{spec.Volumes[0].ID, driver.RootDisk}
	}
	s.createAs(spec)
	s.writeMarks(spec, names)
	s.restart()
	s.wantMarks(spec, names, false)
	s.refuseDisks(spec)

	// A start closes disks that are being written.
	s.closeDisksBy(openReq(spec, names, true), func() error { return s.d.Start(s.call(), again(spec)) })
	s.wantPower(spec.InstanceID, driver.PowerRunning)
	s.wantRefusal(openReq(spec, names, true), driver.ErrConflict, "writing while the guest runs")
	s.wantMarks(spec, names, true)
	s.abandonDisks(spec, names)
	s.closeDisksBy(openReq(spec, names, false), func() error {
		s.wantMarks(spec, names, true)
		return nil
	})
	if s.has("Suspend") {
		require.NoError(s, s.d.Suspend(s.call(), again(spec)))
		s.wantRefusal(openReq(spec, names, true), driver.ErrConflict, "writing while the guest is suspended")
		s.wantMarks(spec, names, false)
		require.NoError(s, s.d.Resume(s.call(), again(spec)))
	}
	s.closeDisksBy(openReq(spec, names, false), func() error { return s.d.Stop(s.call(), stopReq(again(spec), 0)) })
	s.closeDisksBy(openReq(spec, names, false), func() error {
		s.destroy(spec)
		return nil
	})
	s.wantRefusal(openReq(spec, names, false), driver.ErrNotFound, "a missing guest")

	if s.h.Volume != nil && s.h.lacks(RootVolume) == "" {
		spec, root := s.spec(false), s.volume()
		root.BootIndex = 0
		spec.Image, spec.RootGiB = nil, 0
		spec.Volumes = []driver.Volume{root}
		s.createAs(spec)
		s.wantRefusal(openReq(spec, []string{driver.RootDisk}, false), driver.ErrNotFound, "no local root disk")
		s.writeMarks(spec, []string{root.ID})
		s.wantMarks(spec, []string{root.ID}, false)
	}
}

func openReq(spec *driver.InstanceSpec, names []string, write bool) *driver.OpenDisksRequest {
	return &driver.OpenDisksRequest{Spec: present(spec), Names: names, Write: write}
}

// connect opens a disk. The connection ends with the timeout of a call.
func (s *session) connect(d driver.OpenedDisk) *nbd.Conn {
	conn, err := nbd.Dial(s.call(), d.Socket, d.Export)
	require.NoError(s, err, "connect to disk %s", d.Name)
	s.Cleanup(conn.Close)
	return conn
}

func (s *session) readDisk(conn *nbd.Conn, offset int64, length int) []byte {
	data := make([]byte, length)
	require.NoError(s, conn.Read(data, offset), "read at %d", offset)
	return data
}

func (s *session) writeMarks(spec *driver.InstanceSpec, names []string) {
	write := func(_ context.Context, opened *driver.OpenedDisks) error {
		for _, d := range opened.Disks {
			require.NoError(s, s.connect(d).Write(mark(d.Name), markAt), "write to disk %s", d.Name)
		}
		return nil // the driver flushes
	}
	require.NoError(s, s.d.OpenDisks(s.call(), openReq(spec, names, true), write), "OpenDisks for writing")
}

// wantMarks reads the disks twice with one operation id.
func (s *session) wantMarks(spec *driver.InstanceSpec, names []string, running bool) {
	req, calls := openReq(spec, names, false), 0
	read := func(_ context.Context, opened *driver.OpenedDisks) error {
		calls++
		require.Equal(s, running, opened.Running, "OpenedDisks.Running")
		require.Len(s, opened.Disks, len(names))
		for i, d := range opened.Disks {
			require.Equal(s, names[i], d.Name)
			s.wantMark(d)
		}
		return nil
	}
	require.NoError(s, s.d.OpenDisks(s.call(), req, read), "OpenDisks for reading")
	require.NoError(s, s.d.OpenDisks(s.call(), req, read), "a repeated OpenDisks")
	require.Equal(s, 2, calls)
}

// wantMark checks the content and the block status of a disk that is open for reading.
func (s *session) wantMark(d driver.OpenedDisk) {
	data := s.connect(d)
	status, err := nbd.DialAllocation(s.call(), d.Socket, d.Export)
	require.NoError(s, err, "connect to disk %s for its block status", d.Name)
	s.Cleanup(status.Close)
	isZero := func(offset int64) bool {
		zero, err := status.IsZero(offset)
		require.NoError(s, err, "block status at %d", offset)
		return zero
	}
	err = data.Write(make([]byte, 512), markAt)
	require.ErrorAs(s, err, new(nbd.Errno), "disk %s is open for reading only", d.Name)
	require.Equal(s, mark(d.Name), s.readDisk(data, markAt, len(mark(d.Name))), "content of disk %s", d.Name)
	require.False(s, isZero(markAt), "block status of data in disk %s", d.Name)
	last := s.readDisk(data, d.Size-512, 512)
	if isZero(d.Size - 512) {
		require.Equal(s, make([]byte, 512), last, "a hole in disk %s", d.Name)
	}
}

func (s *session) wantRefusal(req *driver.OpenDisksRequest, want error, what string) {
	s.Helper()
	err := s.d.OpenDisks(s.call(), req, func(context.Context, *driver.OpenedDisks) error { return nil })
	require.ErrorIs(s, err, want, "OpenDisks: %s", what)
}

func (s *session) refuseDisks(spec *driver.InstanceSpec) {
	s.wantRefusal(openReq(spec, []string{id()}, false), driver.ErrNotFound, "an unknown disk")
	req := openReq(spec, nil, true)
	req.Firmware = &driver.Firmware{TPMState: []byte("state")}
	s.wantRefusal(req, driver.ErrInvalid, "state for a TPM that the guest lacks")
	req = openReq(spec, nil, false)
	req.Spec.Generation--
	s.wantRefusal(req, driver.ErrConflict, "a stale generation")
}

// closeDisksBy wants change to close the open disks, and wants calls without an effect to leave them open.
func (s *session) closeDisksBy(req *driver.OpenDisksRequest, change func() error) {
	s.Helper()
	used := false
	err := s.d.OpenDisks(s.call(), req, func(ctx context.Context, opened *driver.OpenedDisks) error {
		used = true
		stale := again(req.Spec)
		stale.Generation--
		require.ErrorIs(s, s.d.Stop(s.call(), stopReq(stale, 0)), driver.ErrConflict)
		s.inspect(req.Spec.InstanceID)
		conn := s.connect(opened.Disks[0])
		s.readDisk(conn, 0, 512)

		require.NoError(s, change(), "a change while the disks are open")
		_, err := conn.NetConn().Read(make([]byte, 1))
		timedOut := errors.Is(err, net.ErrClosed) // the timeout has closed this end
		require.False(s, err == nil || timedOut, "the disks are still open")
		<-ctx.Done()
		return nil
	})
	require.True(s, used, "OpenDisks: %v", err)
	require.ErrorIs(s, err, driver.ErrConflict, "OpenDisks whose disks were closed")
}

// abandonDisks wants the disks closed after a reader has failed, and after one has gone.
func (s *session) abandonDisks(spec *driver.InstanceSpec, names []string) {
	started := s.inspect(spec.InstanceID).StartedAt
	failure := errors.New("the reader has failed")
	for _, want := range []error{failure, context.Canceled} {
		ctx, cancel := context.WithCancel(s.call())
		var socket string
		err := s.d.OpenDisks(ctx, openReq(spec, names, false), func(_ context.Context, d *driver.OpenedDisks) error {
			socket = d.Disks[0].Socket
			conn := s.connect(d.Disks[0])
			// Send a request, and leave its reply unread.
			require.NoError(s, conn.NetConn().SetReadDeadline(time.Unix(1, 0)))
			require.ErrorIs(s, conn.Read(make([]byte, 512), 0), os.ErrDeadlineExceeded)
			if !errors.Is(want, failure) {
				cancel()
			}
			return want
		})
		cancel()
		require.ErrorIs(s, err, want)
		s.eventually(func() bool {
			conn, err := net.Dial("unix", socket)
			if err == nil {
				_ = conn.Close()
			}
			return err != nil
		}, "the socket should close")
	}
	st := s.inspect(spec.InstanceID)
	require.Equal(s, driver.PowerRunning, st.Power, "the guest after its readers have gone")
	require.Equal(s, started, st.StartedAt, "the guest after its readers have gone")
}
