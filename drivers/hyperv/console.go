package hyperv

import (
	"context"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/plugins/consolelog"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// pipeOf returns the named pipe on which Hyper-V serves a running guest's COM1 to one client.
func pipeOf(id string) string { return `\\.\pipe\` + namePrefix + id }

func (h *host) consoleLog(id string) string { return filepath.Join(h.folder(id), "console.log") }

// socketsDir has the sockets at which the agent reaches serial consoles. A TCP port would be open to every
// user of the host.
func (h *host) socketsDir() string { return filepath.Join(h.cfg.StateDir, "serial") }

type consoles struct {
	mu   sync.Mutex
	byID map[string]*console
}

// console is the client of a guest's pipe. It writes the output to the log and to one viewer.
type console struct {
	h      *host
	id     string
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
	eager  chan struct{} // see expect

	mu     sync.Mutex // guards the rest
	socket string     // "" until listen
	pipe   net.Conn   // nil while the guest is off
	viewer net.Conn
}

// console returns the console of a guest, and starts it if necessary.
func (h *host) console(id string) *console {
	h.consoles.mu.Lock()
	defer h.consoles.mu.Unlock()
	c := h.consoles.byID[id]
	if c == nil {
		c = &console{h: h, id: id, eager: make(chan struct{}, 1)}
		c.ctx, c.cancel = context.WithCancel(h.ctx)
		c.work.Go(c.run)
		if h.consoles.byID == nil {
			h.consoles.byID = map[string]*console{}
		}
		h.consoles.byID[id] = c
	}
	return c
}

// closeConsole returns when the driver has let go of a guest's pipe and log.
func (h *host) closeConsole(id string) {
	h.consoles.mu.Lock()
	c := h.consoles.byID[id]
	delete(h.consoles.byID, id)
	h.consoles.mu.Unlock()
	if c != nil {
		c.mu.Lock() // listen adds to work
		c.cancel()
		c.mu.Unlock()
		c.work.Wait()
	}
}

func (h *host) closeConsoles() {
	h.consoles.mu.Lock()
	ids := slices.Collect(maps.Keys(h.consoles.byID))
	h.consoles.mu.Unlock()
	for _, id := range ids {
		h.closeConsole(id)
	}
}

// expect makes the console look for the pipe often for a while. Hyper-V drops what nobody reads.
func (c *console) expect() {
	select {
	case c.eager <- struct{}{}:
	default:
	}
}

func (c *console) run() {
	for eagerUntil := time.Now().Add(time.Second); ; {
		if pipe, err := c.h.machine.Dial(c.ctx, pipeOf(c.id)); err == nil {
			c.relay(pipe)
		}
		pause := 2 * time.Second
		if time.Now().Before(eagerUntil) {
			pause = 20 * time.Millisecond
		}
		select {
		case <-time.After(pause):
		case <-c.eager:
			eagerUntil = time.Now().Add(10 * time.Second)
		case <-c.ctx.Done():
			return
		}
	}
}

// relay passes the guest's output on until the pipe ends.
func (c *console) relay(pipe net.Conn) {
	defer pipe.Close()
	defer context.AfterFunc(c.ctx, func() { _ = pipe.Close() })()
	c.mu.Lock()
	c.pipe = pipe
	c.mu.Unlock()
	log := &rotatingLog{path: c.h.consoleLog(c.id), limit: int64(c.h.cfg.ConsoleLogKiB) << 10 / 2}
	defer log.close()
	for buf := make([]byte, 16<<10); ; {
		n, err := pipe.Read(buf)
		log.write(buf[:n])
		c.mu.Lock()
		viewer := c.viewer
		if err != nil {
			c.pipe = nil
		}
		c.mu.Unlock()
		if viewer != nil { // one that does not read must not stop the log
			_ = viewer.SetWriteDeadline(time.Now().Add(5 * time.Second))
			if _, werr := viewer.Write(buf[:n]); werr != nil || err != nil {
				_ = viewer.Close()
			}
		}
		if err != nil {
			return
		}
	}
}

// Write passes a viewer's input to the guest. Input for a guest that is off is dropped.
func (c *console) Write(input []byte) (int, error) {
	c.mu.Lock()
	pipe := c.pipe
	c.mu.Unlock()
	if pipe == nil {
		return len(input), nil
	}
	return pipe.Write(input)
}

// socketPath returns a path for the console's socket. Windows has no link to a state_dir that is too long
// for one, so the socket then gets a private temporary folder, which remove deletes.
func (c *console) socketPath() (path string, remove func(), err error) {
	const maxPath = 107
	path = filepath.Join(c.h.socketsDir(), digest(c.id))
	if len(path) <= maxPath {
		_ = os.Remove(path) // of a driver that was killed
		return path, func() {}, nil
	}
	dir, err := socketdir.Temp(len("/com1"))
	if err != nil {
		return "", nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) }
	if err := secretfile.MakeDir(dir); err != nil { // Windows ignores the mode of a new folder
		remove()
		return "", nil, err
	}
	return filepath.Join(dir, "com1"), remove, nil
}

// listen returns the console's socket. A new viewer replaces the old one: the agent shares its connection.
func (c *console) listen() (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return "", unavailable("the console of instance %s was closed", c.id)
	}
	if c.socket != "" {
		return c.socket, nil
	}
	path, remove, err := c.socketPath()
	if err != nil {
		return "", unavailable("make a folder for the socket of a console: %v", err)
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		remove()
		return "", unavailable("%v; a socket needs Windows Server 2019 or later", err)
	}
	c.socket = path
	c.work.Go(func() {
		<-c.ctx.Done()
		_ = listener.Close()
		remove()
	})
	c.work.Go(func() {
		for {
			viewer, err := listener.Accept()
			if err != nil {
				return
			}
			c.mu.Lock()
			if c.viewer != nil {
				_ = c.viewer.Close()
			}
			c.viewer = viewer
			c.mu.Unlock()
			c.work.Go(func() {
				defer viewer.Close()
				defer context.AfterFunc(c.ctx, func() { _ = viewer.Close() })()
				_, _ = io.Copy(c, viewer)
			})
		}
	})
	return path, nil
}

// rotatingLog is a console log as consolelog.Tail reads it. Output that cannot be written is dropped.
type rotatingLog struct {
	path  string
	limit int64 // of each of its two files
	file  *os.File
	size  int64
}

func (l *rotatingLog) write(output []byte) {
	if len(output) == 0 {
		return
	}
	if l.file == nil {
		file, err := os.OpenFile(l.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			return
		}
		l.file = file
		l.size, _ = file.Seek(0, io.SeekEnd)
	}
	n, _ := l.file.Write(output)
	if l.size += int64(n); l.size >= l.limit {
		l.close()
		// plain rename: a rotation that is undone loses no output
		_ = os.Rename(l.path, l.path+".0") // fails on Windows during a read; the next write tries again
	}
}

func (l *rotatingLog) close() {
	if l.file != nil {
		_ = l.file.Close()
		l.file = nil
	}
}

// ConsoleOutput implements driver.Driver. What a guest writes while no driver runs is lost.
func (d *Driver) ConsoleOutput(ctx context.Context, req *driver.ConsoleOutputRequest) ([]byte, error) {
	g, err := d.inspect(ctx, req.InstanceID)
	if err != nil {
		return nil, err
	}
	return consolelog.Tail(g.consoleLog(g.id), req.Lines)
}

// ConsoleEndpoint implements driver.Driver. RDP is the host's own service, and needs an account on it.
func (d *Driver) ConsoleEndpoint(ctx context.Context,
	req *driver.ConsoleEndpointRequest) (*driver.ConsoleEndpoint, error) {
	if req.Kind != driver.ConsoleSerial && req.Kind != driver.ConsoleRDP {
		return nil, notSupported("a guest on Hyper-V has no %s console (want serial or rdp)", req.Kind)
	}
	g, err := d.inspect(ctx, req.InstanceID)
	if err == nil {
		err = g.isOn()
	}
	if err != nil {
		return nil, err
	}
	if req.Kind == driver.ConsoleSerial {
		socket, err := g.console(g.id).listen()
		return &driver.ConsoleEndpoint{Socket: socket}, err
	}
	system, err := g.operatingSystem(ctx)
	if err != nil {
		return nil, err
	}
	rdp, err := first(list[struct{ ListenerPort uint32 }](ctx, g.host, "Msvm_TerminalServiceSettingData"))
	return &driver.ConsoleEndpoint{Host: system.CSName, Port: int(rdp.ListenerPort), Preconnection: g.vm.guid()}, err
}
