package disktool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// daemonGrace is how long a storage daemon may take to close its disks.
const daemonGrace = 10 * time.Second

// Exports are sources that qemu-storage-daemon serves by NBD.
type Exports struct {
	Socket   string // in a directory that only the driver's user can enter
	Sources  []Source
	Writable bool
}

// Serve runs a daemon during use, and cancels the context of use if the daemon ends. The daemon has ended
// when Serve returns, and is killed if the driver dies. nil means that all writes are flushed.
func (q QemuImg) Serve(ctx context.Context, e Exports, use func(context.Context, []driver.OpenedDisk) error) error {
	if len(e.Sources) == 0 {
		return use(ctx, nil)
	}
	p := newProgram("qemu-storage-daemon")
	p.Grace = daemonGrace
	defer func() { _ = p.Close() }() // run has reported it, unless a source has failed

	// The servers of base images must outlive the daemon.
	bases, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var openFrom func(i int) error
	openFrom = func(i int) error {
		if i == len(e.Sources) {
			return p.serve(ctx, e, use)
		}
		return p.open(bases, q, e.Sources[i], func(n confine.Node) error {
			n["node-name"] = fmt.Sprint("disk", i)
			n["read-only"], n["discard"] = !e.Writable, "unmap"
			if e.Writable {
				p.MayWrite(n)
			}
			options, _ := json.Marshal(n) // of strings, numbers and nodes
			p.Args = append(p.Args, "--blockdev", string(options))
			return openFrom(i + 1)
		})
	}
	return openFrom(0)
}

// serve runs the daemon, whose arguments have the nodes already.
func (p *program) serve(ctx context.Context, e Exports, use func(context.Context, []driver.OpenedDisk) error) error {
	_ = os.Remove(e.Socket) // Listen fails if it stays
	listener, err := confine.Listen(e.Socket)
	if err != nil {
		return err
	}
	defer os.Remove(e.Socket)
	p.Args = append(p.Args, "--nbd-server", fmt.Sprint("addr.type=fd,addr.str=", p.pass(listener)))
	for i, s := range e.Sources {
		options, _ := json.Marshal(confine.Node{"type": "nbd", "id": fmt.Sprint("export", i), // as above
			"node-name": fmt.Sprint("disk", i), "name": s.Name, "writable": e.Writable})
		p.Args = append(p.Args, "--export", string(options))
	}
	valid, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		err := p.run(valid)
		if valid.Err() != nil {
			err = nil
		} else if err == nil {
			err = errors.New("qemu-storage-daemon has ended")
		}
		stop()
		ended <- err
	}()

	disks, err := e.describe(valid)
	if err != nil { // the daemon is probably exiting, and its error says more
		select {
		case <-valid.Done():
		case <-time.After(time.Second):
		}
	} else {
		err = use(valid, disks)
	}
	if err == nil && e.Writable {
		err = e.flush(valid)
	}
	stop()
	return cmp.Or(<-ended, err)
}

// describe waits for the daemon, which accepts clients when it has opened all sources.
func (e Exports) describe(ctx context.Context) ([]driver.OpenedDisk, error) {
	ctx, cancel := context.WithTimeout(ctx, confine.HeaderTimeout)
	defer cancel()
	var disks []driver.OpenedDisk
	for _, s := range e.Sources {
		size, err := nbd.Size(ctx, "unix", e.Socket, s.Name)
		if err != nil {
			return nil, err
		}
		disks = append(disks, driver.OpenedDisk{Name: s.Name, Socket: e.Socket, Export: s.Name, Size: size})
	}
	return disks, nil
}

// flush is needed because the daemon's exit status does not say whether its last flush has worked.
func (e Exports) flush(ctx context.Context) error {
	for _, s := range e.Sources {
		conn, err := nbd.Dial(ctx, e.Socket, s.Name)
		if err == nil {
			err = conn.Flush()
			conn.Close()
		}
		if err != nil {
			return fmt.Errorf("flush disk %s: %w", s.Name, err)
		}
	}
	return nil
}
