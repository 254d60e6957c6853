package disktool

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Source is a disk or a volume of a guest. Exactly one of Disk and Volume is set.
type Source struct {
	Name   string
	Disk   *domain.Disk
	Volume *driver.Volume // one with a domain.UnitPath must be given as its block device
}

// program is a run of one of QEMU's programs that opens sources with the driver's rights, and no other files.
type program struct {
	*confine.Cmd
	stderr bytes.Buffer
	err    error // the first one of the preparation
}

func newProgram(name string, args ...string) *program {
	p := &program{Cmd: confine.Trusted(name, args...)}
	p.Stderr = &p.stderr
	return p
}

// pass gives the program a file, and returns the number of its descriptor.
func (p *program) pass(f *os.File) int {
	p.ExtraFiles = append(p.ExtraFiles, f)
	return 2 + len(p.ExtraFiles)
}

// secret gives the program a value through a pipe, and returns its id.
func (p *program) secret(value []byte) string {
	const pipeSize = 4096 // at least
	if len(value) == 0 || len(value) > pipeSize {
		p.err = cmp.Or[error](p.err, driver.Errorf(driver.KindInvalid, "the key of a disk has %d bytes (want 1 to %d)",
			len(value), pipeSize))
		return ""
	}
	r, w, err := os.Pipe()
	if err != nil {
		p.err = cmp.Or(p.err, err)
		return ""
	}
	_, err = w.Write(value)
	p.err = cmp.Or(p.err, err, w.Close())
	fd := p.pass(r)
	p.Args = append(p.Args, "--object", fmt.Sprintf("secret,id=key%d,file=/proc/self/fd/%[1]d", fd))
	return fmt.Sprint("key", fd)
}

// run runs the program, and closes its files.
func (p *program) run(ctx context.Context) error {
	if p.err != nil {
		return errors.Join(p.err, p.Close())
	}
	name := p.Args[0]
	if err := errors.Join(p.Run(ctx), p.Close()); err != nil {
		return failure(ctx, name, err, p.stderr.String())
	}
	return nil
}

// open calls use with the node of a source, which the program may read until use returns.
func (p *program) open(ctx context.Context, q QemuImg, s Source, use func(confine.Node) error) error {
	if s.Disk != nil {
		return q.withNode(ctx, s.Disk, func(n confine.Node) error {
			p.complete(n, s.Disk.Key)
			p.MayRead(n)
			return use(n)
		})
	}
	n, err := p.volumeNode(s.Volume)
	if err != nil {
		return err
	}
	p.MayRead(n)
	return use(n)
}

// complete gives a node of nodeOf its key, and the drivers of files, which only qemu-img infers.
func (p *program) complete(n confine.Node, key []byte) {
	if path, ok := n["filename"].(string); ok {
		n["driver"] = "file"
		if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeDevice != 0 {
			// The page cache may be older than what a guest or another host has written.
			n["driver"], n["cache"] = "host_device", confine.Node{"direct": true}
		}
	}
	if n["key-secret"] == secretID {
		n["key-secret"] = p.secret(key)
	}
	for _, value := range n {
		if child, ok := value.(confine.Node); ok {
			p.complete(child, key)
		}
	}
}

func (p *program) volumeNode(v *driver.Volume) (confine.Node, error) {
	file, err := p.volumeStorage(v)
	if err != nil {
		return nil, err
	}
	n := confine.Node{"driver": domain.VolumeFormat(v), "file": file}
	switch format := domain.VolumeFormat(v); {
	case format == "raw" && v.Encryption != nil:
		n["driver"], n["key-secret"] = "luks", p.secret(v.Encryption.Passphrase)
	case format == "raw":
	case format == "qcow2" && v.File != nil:
		n["backing"] = nil
		if v.Encryption != nil {
			n["encrypt"] = confine.Node{"format": "luks", "key-secret": p.secret(v.Encryption.Passphrase)}
		}
		return n, checkDataFile(&domain.Disk{Path: v.File.Path, Format: format})
	default: // the header of a qcow2 file on NFS cannot be checked first
		return nil, driver.Errorf(driver.KindNotSupported, "volume %s: a volume of kind %s in the format %s cannot "+
			"be opened while its guest is off", v.ID, v.Kind(), format)
	}
	return n, nil
}

func (p *program) volumeStorage(v *driver.Volume) (confine.Node, error) {
	var n confine.Node
	switch {
	case v.File != nil:
		n = confine.Node{"filename": v.File.Path}
		p.complete(n, nil)
	case v.Block != nil:
		n = confine.Node{"filename": v.Block.Path}
		p.complete(n, nil)
	case v.NBD != nil:
		server := confine.Node{"type": "unix", "path": v.NBD.Socket}
		if v.NBD.Socket == "" {
			server = inetAddress(v.NBD.Address, "10809")
			server["type"] = "inet"
		}
		// Without a reconnect delay: a new server may have lost writes, and the client must learn that.
		n = confine.Node{"driver": "nbd", "server": server, "export": v.NBD.Export}
	case v.RBD != nil:
		return p.rbdStorage(v)
	case v.ISCSI != nil:
		n = confine.Node{"driver": "iscsi", "transport": "tcp", "portal": v.ISCSI.Portals[0], "target": v.ISCSI.IQN,
			"lun": v.ISCSI.LUN}
		if v.ISCSI.User != "" {
			n["user"], n["password-secret"] = v.ISCSI.User, p.secret([]byte(v.ISCSI.Password))
		}
		if v.ISCSI.Initiator != "" {
			n["initiator-name"] = v.ISCSI.Initiator
		}
	case v.NFS != nil:
		n = confine.Node{"driver": "nfs", "server": confine.Node{"type": "inet", "host": v.NFS.Server},
			"path": v.NFS.Path}
	default:
		return nil, driver.Errorf(driver.KindNotSupported, "volume %s: the kind %s cannot be opened", v.ID, v.Kind())
	}
	return n, nil
}

func (p *program) rbdStorage(v *driver.Volume) (confine.Node, error) {
	var monitors []confine.Node
	for _, address := range v.RBD.Monitors {
		monitors = append(monitors, inetAddress(address, "0")) // 0 is Ceph's default
	}
	n := confine.Node{"driver": "rbd", "pool": v.RBD.Pool, "image": v.RBD.Image, "server": monitors}
	if v.RBD.User == "" {
		return n, nil
	}
	key, err := base64.StdEncoding.DecodeString(v.RBD.Key)
	if err != nil {
		return nil, driver.Errorf(driver.KindInvalid, "volume %s: invalid key of Ceph user %s (want base64)", v.ID,
			v.RBD.User)
	}
	n["user"], n["key-secret"] = v.RBD.User, p.secret(key)
	n["auth-client-required"] = []string{"cephx", "none"}
	return n, nil
}

func inetAddress(address, defaultPort string) confine.Node {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return confine.Node{"host": address, "port": defaultPort}
	}
	return confine.Node{"host": host, "port": port}
}

// DataBytes returns how much of a raw source is data, in whole clusters of a qcow2 file. A guest may have
// the source open.
func (q QemuImg) DataBytes(ctx context.Context, s Source) (int64, error) {
	const cluster = 64 << 10
	ctx, cancel := context.WithTimeout(ctx, confine.HeaderTimeout)
	defer cancel()
	p := newProgram(string(q), "map", "--output=json", "--force-share")
	defer func() { _ = p.Close() }() // run has reported it, unless open has failed
	var stdout bytes.Buffer
	p.Stdout = &stdout
	if err := p.open(ctx, q, s, func(n confine.Node) error {
		p.Args = append(p.Args, "--", confine.Name(n))
		return p.run(ctx)
	}); err != nil {
		return 0, err
	}
	var extents []struct {
		Start, Length int64
		Zero          bool
	}
	if err := json.Unmarshal(stdout.Bytes(), &extents); err != nil {
		return 0, fmt.Errorf("qemu-img's answer is not understood: %w", err)
	}
	var count, next int64 // clusters; next is the first that is not counted yet
	for _, e := range extents {
		if !e.Zero {
			end := (e.Start + e.Length + cluster - 1) / cluster
			count += end - max(next, e.Start/cluster)
			next = end
		}
	}
	return count * cluster, nil
}
