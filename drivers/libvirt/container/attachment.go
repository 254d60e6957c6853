package container

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// viewerTimeout is how long the viewer of a console may hold up the container's output.
const viewerTimeout = time.Second

// cutEvery is the output, in bytes, after which the console log is checked against its bound. A container can write
// gigabytes to its terminal in a minute.
const cutEvery = 64 << 10

// Attachment serves the console and the interfaces of one run of a container. The container outlives it, but
// passes no packets until the next one is made.
type Attachment struct {
	Controller int // the process id of libvirt's controller, which differs for each run
	Cgroup     Cgroup

	wait sync.WaitGroup

	mu     sync.Mutex // guards what follows
	open   []io.Closer
	viewer net.Conn // of the console, or nil
	closed bool
}

// Attach limits the processes of a running container, and connects its links. It appends the output of the terminal
// to the console log in dir, and serves it on the serial socket there. It calls cutLog as the log grows.
func Attach(controller int, terminal, dir string, links []domain.Link, processes int,
	cutLog func()) (*Attachment, error) {
	group, err := findCgroup(controller)
	if err == nil {
		err = group.Limit(processes) // before the links, for which init waits
	}
	if err != nil {
		return nil, fmt.Errorf("limit the processes of the container: %w", err)
	}
	a := &Attachment{Controller: controller, Cgroup: group}
	err = a.serveConsole(terminal, dir, cutLog)
	for i := 0; err == nil && i < len(links); i++ {
		err = a.connect(links[i])
	}
	if err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

// Close releases the tap devices and the console, and waits until that is done.
func (a *Attachment) Close() {
	a.release()
	a.wait.Wait()
	a.Cgroup.release()
}

func (a *Attachment) release() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.open {
		_ = c.Close() // nothing is buffered
	}
	if a.viewer != nil {
		_ = a.viewer.Close()
	}
	a.open, a.viewer, a.closed = nil, nil, true
}

// hold closes c with the attachment.
func (a *Attachment) hold(c io.Closer) {
	a.mu.Lock()
	a.open = append(a.open, c)
	closed := a.closed
	a.mu.Unlock()
	if closed {
		a.release()
	}
}

func (a *Attachment) serveConsole(terminal, dir string, cutLog func()) error {
	tty, err := os.OpenFile(terminal, os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	a.hold(tty)
	log, err := plainfile.Open(filepath.Join(dir, domain.ConsoleLog), os.O_CREATE|os.O_WRONLY|os.O_APPEND)
	if err != nil {
		return err
	}
	a.hold(log)
	socket := filepath.Join(dir, domain.SerialSocket)
	_ = os.Remove(socket) // of a driver that was killed; Listen reports what remains
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	a.hold(listener)
	a.wait.Go(func() {
		defer a.release() // the terminal ends with the container
		written := 0
		relay(tty, func(text []byte) {
			_, _ = log.Write(text) // a full disk must not stop the container
			written += len(text)
			if written >= cutEvery {
				written = 0
				cutLog()
			}
			a.show(text)
		})
	})
	a.wait.Go(func() { // one viewer at a time, as with QEMU
		for {
			viewer, err := listener.Accept()
			if err != nil {
				return
			}
			if a.setViewer(viewer) {
				_, _ = io.Copy(tty, viewer) // an error ends the viewer's session, too
				a.setViewer(nil)
			}
			_ = viewer.Close()
		}
	})
	return nil
}

// setViewer returns false if the attachment is closed.
func (a *Attachment) setViewer(viewer net.Conn) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.viewer = viewer
	return !a.closed
}

func (a *Attachment) show(text []byte) {
	a.mu.Lock()
	viewer := a.viewer
	a.mu.Unlock()
	if viewer == nil {
		return
	}
	_ = viewer.SetWriteDeadline(time.Now().Add(viewerTimeout)) // Write fails, too
	if _, err := viewer.Write(text); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = viewer.Close()
	}
}

// connect copies frames between the host's tap device and one in the container. So the host's filters apply as
// for a virtual machine, and the container has no device whose other end is in the host's network stack.
func (a *Attachment) connect(link domain.Link) error {
	outer, inner, err := openTaps(a.Controller, link)
	if err != nil {
		return err
	}
	a.hold(outer)
	a.hold(inner)
	for _, way := range [][2]*os.File{{outer, inner}, {inner, outer}} {
		a.wait.Go(func() {
			relay(way[0], func(frame []byte) { _, _ = way[1].Write(frame) }) // a link that is down drops it
		})
	}
	return nil
}

// relay passes on the result of each read, until one fails.
func relay(from *os.File, to func([]byte)) {
	buffer := make([]byte, 1<<16+18) // the largest frame of a tap, with a VLAN tag
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		to(buffer[:n])
	}
}
