package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// diskChunk is the number of bytes in one message.
const diskChunk = 1 << 20

// serveDisks serves Client.Disks. During a migration, the client of the destination host fetches
// the exported disks of an instance, and later requests their removal.
func (c *Client) serveDisks(ctx context.Context, st rpc.Stream) error {
	var req instances.DisksRequest
	if err := st.Recv(&req); err != nil {
		return err
	}
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return err
	}
	files, err := runner.Exported(c.cfg.Scratch, req.InstanceID, req.MigrationID)
	if req.Release && (err == nil || structs.IsKind(err, structs.KindNotFound)) {
		return errors.Join(runner.RemoveMoved(runner.ExportDir(c.cfg.Scratch, req.InstanceID, req.MigrationID)),
			st.Send(&instances.DiskChunk{}))
	}
	if req.ConfigDrive {
		files, err = configDrives{h}.offered(req)
	}
	if err != nil {
		return err
	}
	for _, path := range files {
		if err := sendDisk(ctx, st, path); err != nil {
			return err
		}
	}
	return st.Send(&instances.DiskChunk{})
}

// sendDisk sends a file: its name and size, the data, and the SHA-256.
func sendDisk(ctx context.Context, st rpc.Stream, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return structs.Errorf(structs.KindInternal, "cannot open an exported disk: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return structs.Errorf(structs.KindInternal, "cannot open an exported disk: %w", err)
	}
	if err := st.Send(&instances.DiskChunk{Name: filepath.Base(path), Size: info.Size()}); err != nil {
		return err
	}
	sum := sha256.New()
	for ctx.Err() == nil {
		buf := make([]byte, diskChunk) // Send may keep the slice, so it cannot be reused
		n, err := io.ReadFull(f, buf)
		if n > 0 {
			sum.Write(buf[:n])
			if err := st.Send(&instances.DiskChunk{Data: buf[:n]}); err != nil {
				return err
			}
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return st.Send(&instances.DiskChunk{SHA256: hex.EncodeToString(sum.Sum(nil))})
		}
		if err != nil {
			return structs.Errorf(structs.KindInternal, "cannot read an exported disk: %w", err)
		}
	}
	return ctx.Err()
}

// fetchDisks copies the disks that the client at addr has exported into dir and verifies them. It
// first removes the content of dir. With req.Release it only tells the other client to remove the
// disks.
func (c *Client) fetchDisks(ctx context.Context, addr string, req instances.DisksRequest, dir string) error {
	if addr == "" {
		return structs.Errorf(structs.KindUnavailable, "the address of the host with the disks is unknown")
	}
	if req.Release {
		return c.withDisks(ctx, addr, req, func(st rpc.Stream) error { return st.Recv(new(instances.DiskChunk)) })
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	return c.withDisks(ctx, addr, req, func(st rpc.Stream) error { return receiveDisks(st, dir) })
}

// withDisks sends the request to the client at addr and calls f with the stream.
func (c *Client) withDisks(ctx context.Context, addr string, req instances.DisksRequest,
	f func(rpc.Stream) error) error {
	ctx = rpc.VerifyCallee(ctx, func(source rpc.Identity) error { return source.ActsFor(req.HostID) })
	st, err := c.cfg.Pool.Clients().OpenStream(ctx, addr, "Client.Disks")
	if err != nil {
		return err
	}
	defer st.Close()
	if err := st.Send(&req); err != nil {
		return structs.Errorf(structs.KindUnavailable, "cannot request disks from %s: %w", addr, err)
	}
	return f(st)
}

// incoming is the disk that is being received. f is nil between two disks.
type incoming struct {
	f    *os.File
	sum  hash.Hash
	left int64
}

// receiveDisks writes the received disks to dir until the empty chunk that ends the stream.
func receiveDisks(st rpc.Stream, dir string) (err error) {
	var in incoming
	defer func() {
		if in.f != nil {
			in.f.Close()
		}
	}()
	for {
		var c instances.DiskChunk
		if err := st.Recv(&c); err != nil {
			if err == io.EOF {
				return structs.Errorf(structs.KindUnavailable, "the transfer of the disks was interrupted")
			}
			return err
		}
		switch {
		case c.Name != "":
			err = in.begin(dir, &c)
		case c.SHA256 != "":
			err = in.end(c.SHA256)
		case len(c.Data) > 0:
			err = in.write(c.Data)
		case in.f == nil:
			return nil
		default:
			err = structs.Errorf(structs.KindUnavailable, "the transfer of a disk was interrupted")
		}
		if err != nil {
			return err
		}
	}
}

func (in *incoming) begin(dir string, c *instances.DiskChunk) (err error) {
	if in.f != nil || c.Name != filepath.Base(c.Name) || c.Name == ".." || c.Name == "." {
		return structs.Errorf(structs.KindInvalid, "invalid name %q of a disk", c.Name)
	}
	if err := diskspace.Check(dir, c.Size); err != nil {
		return structs.Errorf(structs.KindNoCapacity, "cannot store a disk: %w", err)
	}
	in.f, err = os.OpenFile(filepath.Join(dir, c.Name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	in.sum, in.left = sha256.New(), c.Size
	return err
}

func (in *incoming) write(b []byte) error {
	if in.f == nil || int64(len(b)) > in.left {
		return structs.Errorf(structs.KindInvalid, "the disk is larger than announced")
	}
	in.left -= int64(len(b))
	in.sum.Write(b)
	if _, err := in.f.Write(b); err != nil {
		return structs.Errorf(structs.KindUnavailable, "cannot store a disk: %w", err)
	}
	return nil
}

func (in *incoming) end(sum string) error {
	if in.f == nil || in.left != 0 || hex.EncodeToString(in.sum.Sum(nil)) != sum {
		return structs.Errorf(structs.KindUnavailable, "a received disk is damaged")
	}
	err := errors.Join(in.f.Sync(), in.f.Close())
	in.f = nil
	return err
}

// migrationProgress serves Client.MigrationProgress: the progress of a live migration from this
// host.
func (c *Client) migrationProgress(_ context.Context,
	req *instances.MigrationProgressRequest) (*instances.MigrationProgress, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	if p := h.runner.Progress(req.InstanceID); p != nil {
		return p, nil
	}
	return &instances.MigrationProgress{}, nil
}
