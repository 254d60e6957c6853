package qsd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
)

// Barrier keeps clients from the socket of a daemon. The name of the socket leads to a queue, which is a
// listener that accepts nobody. Opening the barrier gives the name back to the daemon and closes the queue,
// so that its clients connect again. A process of its own does that after a limit.
type Barrier struct {
	socket string
	// Behind is where the caller puts the daemon's socket.
	Behind string
	queue  string // a second name of the queue, to tell it from a later socket
	timer  *exec.Cmd
}

// NewBarrier returns an open barrier.
func NewBarrier(socket string) *Barrier {
	name := socket + "." + rand.Text()
	return &Barrier{socket: socket, Behind: name + ".behind", queue: name + ".queue"}
}

// Close closes the barrier for at most limit. queue listens on the socket, and is closed. The caller must call
// Open, also after an error.
func (b *Barrier) Close(queue *os.File, limit time.Duration) error {
	defer func() { _ = queue.Close() }()
	if err := os.Link(b.socket, b.queue); err != nil {
		return err
	}
	const script = `sleep "$0" 3<&-; [ "$1" -ef "$3" ] && mv -f "$2" "$1"; rm -f "$2" "$3"`
	cmd := exec.Command("/bin/sh", "-c", script, fmt.Sprintf("%.3f", limit.Seconds()), b.socket, b.Behind, b.queue)
	cmd.Dir, cmd.ExtraFiles = "/", []*os.File{queue}
	ownSession(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	b.timer = cmd
	return nil
}

// Open opens the barrier. It returns nil only if no client can have reached a daemon since Close. The caller
// must not replace the socket meanwhile.
func (b *Barrier) Open() error {
	present, presentErr := os.Stat(b.socket)
	queue, queueErr := os.Stat(b.queue)
	err := errors.New("writes were not held to the end: that took too long, or the volume's daemon was replaced")
	// The rename fails if the timer was faster.
	unchanged := presentErr == nil && queueErr == nil && os.SameFile(present, queue)
	// plain rename: a socket does not outlast a loss of power
	if (unchanged || b.timer == nil) && os.Rename(b.Behind, b.socket) == nil {
		err = nil
	}
	if b.timer != nil {
		killSession(b.timer)
		_ = b.timer.Wait()
	}
	_, _ = os.Remove(b.Behind), os.Remove(b.queue)
	return err
}

// DropClients ends the connections to an NBD export, and returns when their requests have ended. options
// are those of the export, with a new id. The daemon gets the commands that remove and add the export in
// one write, so it has the export even if this process is killed.
func (d Daemon) DropClients(ctx context.Context, options qemuimg.Node) error {
	var exports []struct{ ID string }
	list := func() error { return d.Call(ctx, "query-block-exports", nil, &exports) }
	if err := list(); err != nil {
		return err
	}
	if len(exports) != 1 {
		return fmt.Errorf("the daemon has %d exports (want 1)", len(exports))
	}
	remove := qemuimg.Node{"id": exports[0].ID, "mode": "hard"}
	if err := d.feed(qemuimg.Node{"execute": "block-export-del", "arguments": remove}.String() +
		qemuimg.Node{"execute": "block-export-add", "arguments": options}.String()); err != nil {
		return err
	}
	for len(exports) != 1 || exports[0].ID != options["id"] {
		time.Sleep(2 * time.Millisecond)
		if err := list(); err != nil {
			return err
		}
	}
	return nil
}

// feed writes commands to the monitor of the events, whose input is the daemon's.
func (d Daemon) feed(commands string) error {
	p := d.Process()
	if p == nil {
		return errors.New("the daemon has exited")
	}
	defer func() { _ = p.Release() }()
	input, err := os.OpenFile(fmt.Sprintf("/proc/%d/fd/0", p.Pid), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = input.WriteString(commands)
	return errors.Join(err, input.Close())
}
