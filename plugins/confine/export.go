package confine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/socketdir"
)

// Export calls use with a raw node that has the content of an image. A confined qemu-nbd parses the
// image meanwhile, so the program that reads the node can have keys and write disks.
func Export(ctx context.Context, path, format string, use func(Node) error) error {
	return ExportPart(ctx, path, format, 0, 0, func(socket string) error {
		return use(Node{"driver": "raw", "file": Node{"driver": "nbd", "server": Node{"type": "unix", "path": socket}}})
	})
}

// ExportPart is Export for an image in size bytes at an offset of a file, such as a member of a tar archive. use
// gets the socket of the NBD server. size is a multiple of 512; 0 is the whole file.
func ExportPart(ctx context.Context, path, format string, offset, size int64, use func(socket string) error) error {
	return serve(ctx, func(c *Cmd) error {
		file, err := c.Input(path)
		if size > 0 {
			file = Node{"driver": "raw", "offset": offset, "size": size, "file": file}
		}
		image := Node{"driver": format, "file": file}
		switch format {
		case "qcow2", "vmdk":
			image["backing"] = nil
		case "vpc": // by the geometry of some writers, QEMU would cut the end off
			image["force_size_calc"] = "current_size"
		}
		c.Args = append(c.Args, "--read-only", Name(image))
		return err
	}, use)
}

// Share calls use with the socket of an NBD server for a disk, in a new directory. The server keeps the
// agent's rights. args are for qemu-nbd, and input is its standard input. Its client must flush the disk.
func Share(ctx context.Context, input []byte, args []string, use func(socket string) error) error {
	return serve(ctx, func(c *Cmd) error {
		c.trust(input, args)
		return nil
	}, use)
}

// ShareNode is Share for a writable node, to whose files the server is limited. args come before the node's name.
func ShareNode(ctx context.Context, input []byte, args []string, n Node, use func(socket string) error) error {
	return serve(ctx, func(c *Cmd) error {
		c.trust(input, args)
		c.Args = append(c.Args, Name(n))
		c.MayWrite(n)
		return nil
	}, use)
}

func (c *Cmd) trust(input []byte, args []string) {
	c.trusted, c.Stdin, c.Args = true, bytes.NewReader(input), append(c.Args, args...)
}

// serve runs qemu-nbd during use. The socket listens before the program starts, as with systemd.
func serve(ctx context.Context, prepare func(*Cmd) error, use func(socket string) error) error {
	if _, err := exec.LookPath("qemu-nbd"); err != nil {
		return fmt.Errorf("%w (it comes with qemu-img)", err)
	}
	dir, err := socketdir.Temp(len("/libguestfsXXXXXX/guestfsd.sock")) // the longest that users of Share add
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "nbd")
	listener, err := Listen(socket)
	if err != nil {
		return err
	}
	c := Command("qemu-nbd", "--persistent", "--shared=4")
	var stderr bytes.Buffer
	c.Stderr, c.ExtraFiles, c.Env = &stderr, []*os.File{listener}, append(c.Env, "LISTEN_FDS=1")
	if err := prepare(c); err != nil {
		return errors.Join(err, c.Close())
	}
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		err := c.Run(ctx)
		ended <- errors.Join(err, c.Close()) // without the listener, waiting clients fail
	}()
	err = use(socket)
	stop()
	if failed := <-ended; err != nil && !errors.Is(failed, context.Canceled) {
		return fmt.Errorf("%w; qemu-nbd: %v: %s", err, failed, strings.TrimSpace(stderr.String()))
	}
	return err
}

// Listen returns a listening Unix socket for the ExtraFiles of a program. The caller removes its path.
func Listen(socket string) (*os.File, error) {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: socket})
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	listener.SetUnlinkOnClose(false)
	return listener.File()
}
