// Package qemuimg creates and copies disks with the program qemu-img. It always names the format and
// the backing file of a disk itself, so that no content can make QEMU open another file. Passphrases
// reach the program on its standard input.
package qemuimg

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/volume/program"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Program is the name of the program, which is looked up in PATH.
const Program = "qemu-img"

// Write copies an image of format raw or qcow2 to the beginning of an existing disk, through its
// encryption if it has one. The rest of the disk is unchanged. An image that is larger than the disk
// or refers to other files is KindInvalid.
func Write(ctx context.Context, path, format string, to *driver.Volume) error {
	source, err := UserImage(path, format)
	if err != nil {
		return err
	}
	target, err := DiskOf(to)
	if err != nil {
		return err
	}
	return Copy(ctx, source, target, false)
}

// Read copies a disk to a new sparse file of format raw or qcow2. It decrypts the data if
// from.Encryption is set.
func Read(ctx context.Context, from *driver.Volume, path, format string) error {
	if err := checkFormat(format); err != nil {
		return err
	}
	source, err := DiskOf(from)
	if err != nil {
		return err
	}
	// qemu-img keeps the mode of an existing file, and would create one that all users can read.
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	if _, err = run(ctx, source, "convert", "-O", format, source.Node.name(), literal(path)); err != nil {
		_ = os.Remove(path)
	}
	return err
}

// Copy writes all of source to the beginning of target and flushes it. If the target is known to
// read as zeros, the holes of the source are skipped. Only one of the disks may have a passphrase.
func Copy(ctx context.Context, source, target Disk, targetIsZero bool) error {
	if source.foreign != "" {
		return confine.Export(ctx, source.foreign, "qcow2", func(content confine.Node) error {
			return Copy(ctx, Disk{Node: content}, target, targetIsZero)
		})
	}
	need, err := Size(ctx, source)
	if err != nil {
		return err
	}
	have, err := Size(ctx, target)
	if err != nil {
		return err
	}
	if need > have {
		return structs.Errorf(structs.KindInvalid, "the image has %d bytes, but the volume only %d", need, have)
	}
	args := []string{"-n", "-t", "writeback", "-O", target.Node.driver()}
	if targetIsZero {
		args = append(args, "--target-is-zero")
	}
	both := Disk{Passphrase: target.Passphrase, Env: slices.Concat(source.Env, target.Env)}
	if both.Passphrase == nil {
		both.Passphrase = source.Passphrase
	}
	_, err = run(ctx, both, "convert", append(args, source.Node.name(), target.Node.name())...)
	return err
}

// Serve calls use with the socket of an NBD server that has a volume as its guest sees it. use must flush
// what it writes.
func Serve(ctx context.Context, v *driver.Volume, writable bool, use func(socket string) error) error {
	d, err := DiskOf(v)
	if err != nil {
		return err
	}
	args := []string{"--read-only"}
	if writable {
		args = []string{"--discard=unmap"}
	}
	if d.Passphrase != nil {
		args = append(args, "--object", "secret,file=/dev/stdin,id="+secretID)
	}
	return confine.Share(ctx, d.Passphrase, append(args, d.Node.name()), use)
}

// Size returns the number of bytes that a guest sees.
func Size(ctx context.Context, d Disk) (size int64, err error) {
	if d.foreign != "" {
		err = confine.Export(ctx, d.foreign, "qcow2", func(content confine.Node) error {
			size, err = Size(ctx, Disk{Node: content})
			return err
		})
		return size, err
	}
	top := maps.Clone(d.Node)
	if _, chained := top["backing"]; chained {
		top["backing"] = nil // this command refuses options for the files that it does not open
	}
	out, err := run(ctx, d, "info", "--output=json", top.name())
	if err != nil {
		return 0, err
	}
	var info struct {
		Size int64 `json:"virtual-size"`
	}
	if err := json.Unmarshal(out, &info); err != nil {
		return 0, fmt.Errorf("cannot parse the output of qemu-img info: %w", err)
	}
	return info.Size, nil
}

// Create makes an empty qcow2 file.
func Create(ctx context.Context, path string, size int64) error {
	_, err := run(ctx, Disk{}, "create", "-f", "qcow2", literal(path), strconv.FormatInt(size, 10))
	return err
}

// OverlayCluster is the size of the clusters in a file of CreateOverlay.
const OverlayCluster = 128 << 10

// CreateOverlay makes an empty qcow2 file with subclusters of 4 KiB, so that a first write of that size
// copies nothing from the file below.
func CreateOverlay(ctx context.Context, path string, size int64) error {
	_, err := run(ctx, Disk{}, "create", "-f", "qcow2", "-o",
		fmt.Sprint("extended_l2=on,cluster_size=", OverlayCluster),
		literal(path), strconv.FormatInt(size, 10))
	return err
}

// LUKSHeader makes a file at path that begins with a LUKS header, and returns its disk and the length
// of the header. A larger disk to which it is copied has a larger payload. The key derivation is
// short, so the passphrase must be random.
func LUKSHeader(ctx context.Context, path string, passphrase []byte) (header Disk, length int64, err error) {
	if len(passphrase) == 0 {
		return Disk{}, 0, structs.Errorf(structs.KindInvalid, "an encrypted volume needs a passphrase")
	}
	const payload = 1 << 20
	if err := CreateLUKS(ctx, path, payload, passphrase); err != nil {
		return Disk{}, 0, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return Disk{}, 0, err
	}
	header, err = Image(path, "raw")
	return header, info.Size() - payload, err
}

// CreateLUKS makes a sparse raw file with a LUKS header and size bytes after it. The key derivation
// is short, so the passphrase must be random.
func CreateLUKS(ctx context.Context, path string, size int64, passphrase []byte) (err error) {
	// QEMU times the key derivation, and gives up if the kernel has accounted no CPU time to it yet.
	for range 10 {
		_, err = run(ctx, Disk{Passphrase: passphrase}, "create", "-f", "luks", "-o",
			"iter-time=10,key-secret="+secretID, literal(path), strconv.FormatInt(size, 10))
		if err == nil || !strings.Contains(err.Error(), "accurate CPU usage") {
			break
		}
	}
	return err
}

// Grow sets the size of a disk that no other process has open. It fails if the disk is larger.
func Grow(ctx context.Context, n Node, size int64) error {
	_, err := run(ctx, Disk{}, "resize", "-f", n.driver(), n.name(), strconv.FormatInt(size, 10))
	return err
}

// Commit writes the data of a qcow2 node into its backing node, and leaves the node itself
// unchanged. A rate of 0 bytes per second is no limit.
func Commit(ctx context.Context, n Node, rate int64) error {
	_, err := run(ctx, Disk{}, "commit", "-d", "-t", "writeback", "-r", strconv.FormatInt(rate, 10), n.name())
	return err
}

// literal keeps QEMU from taking the start of a relative path for a protocol or an option.
func literal(path string) string {
	if strings.HasPrefix(path, "/") {
		return path
	}
	return "./" + path
}

// run executes a command with the passphrase and the environment of a disk.
func run(ctx context.Context, d Disk, command string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, Program, command)
	if d.Passphrase != nil {
		cmd.Args = append(cmd.Args, "--object", "secret,file=/dev/stdin,id="+secretID)
		cmd.Stdin = bytes.NewReader(d.Passphrase)
	}
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = append(os.Environ(), d.Env...)
	out, err := program.Output(cmd)
	var exit *exec.ExitError
	switch {
	case err == nil:
		return out, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return nil, structs.Errorf(structs.KindNotSupported, "%w: install the Debian package qemu-utils", err)
	case !errors.As(err, &exit):
		return nil, err
	}
	message := strings.TrimSpace(string(exit.Stderr))
	return nil, structs.Errorf(KindOf(message), "qemu-img %s: %w: %s", command, err, message)
}

// KindOf classifies a message of one of QEMU's programs.
func KindOf(message string) structs.Kind {
	switch {
	case strings.Contains(message, "No space left"), strings.Contains(message, "quota exceeded"):
		return structs.KindNoCapacity
	case strings.Contains(message, "Invalid password"):
		return structs.KindInvalid
	}
	return structs.KindUnavailable
}

// IsLocked reports whether one of QEMU's programs has failed because another has locked a file.
func IsLocked(err error) bool {
	return err != nil && strings.Contains(err.Error(), "Failed to get") && strings.Contains(err.Error(), `" lock`)
}
