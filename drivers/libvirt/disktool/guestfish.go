package disktool

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
)

const (
	editTimeout = 10 * time.Minute
	longestFile = 1 << 20 // that is read from a guest, in bytes
	// transferPath is where guestfish finds GuestFiles.transfer: the first of its extra files.
	transferPath = "/proc/self/fd/3"
)

// Guestfish edits the files in a disk with libguestfs, whose own virtual machine mounts the file systems.
type Guestfish struct {
	QemuImg QemuImg
	// Partition has the root file system: -1 to search for it, 0 for the whole disk, or a number.
	Partition int
	// KVMGroup is the group of /dev/kvm, which guestfish gets in order to use KVM. With nil it uses emulation.
	KVMGroup *uint32
}

// Edit calls edit with the root file system of a disk that no guest uses.
func (g Guestfish) Edit(ctx context.Context, d *domain.Disk, edit func(*GuestFiles) error) error {
	ctx, cancel := context.WithTimeout(ctx, editTimeout)
	defer cancel()
	key, err := keyArguments(d)
	if err != nil {
		return err
	}
	return g.QemuImg.withNode(ctx, d, func(n confine.Node) error {
		return confine.ShareNode(ctx, d.Key, key, n, func(socket string) error {
			return g.session(ctx, socket, edit)
		})
	})
}

// command returns a guestfish that reads its commands from standard input. libguestfs builds its machine in cache.
func (g Guestfish) command(socket, cache string) *confine.Cmd {
	dir := filepath.Dir(socket)
	c := confine.Command("guestfish", "--format=raw", "--add", "nbd://?socket="+socket)
	c.MemoryMiB = 4096
	switch g.Partition {
	case -1:
		c.Args = append(c.Args, "--inspector")
	case 0:
		c.Args = append(c.Args, "--mount", "/dev/sda")
	default:
		c.Args = append(c.Args, "--mount", fmt.Sprint("/dev/sda", g.Partition))
	}
	c.Env = append(c.Env, "LIBGUESTFS_BACKEND=direct", "LIBGUESTFS_MEMSIZE=768", "LIBGUESTFS_CACHEDIR="+cache,
		"LIBGUESTFS_TMPDIR="+dir, "XDG_RUNTIME_DIR="+dir, "HOME="+dir)
	if g.KVMGroup == nil {
		c.Env = append(c.Env, "LIBGUESTFS_BACKEND_SETTINGS=force_tcg")
	} else {
		c.Groups = []uint32{*g.KVMGroup}
	}
	return c
}

// newCache makes the directory for the machine of one run, and removes those that killed drivers have left. Runs
// share neither user nor machine, so one that an image has taken over reaches no other disk.
func newCache() (string, error) {
	const parent, pattern = "/var/tmp", "kilonova-guestfs-*" // /tmp may be in memory
	left, _ := filepath.Glob(filepath.Join(parent, pattern)) // the pattern is valid
	for _, dir := range left {
		info, err := os.Lstat(dir)
		if err == nil && time.Since(info.ModTime()) > 2*editTimeout {
			_ = os.RemoveAll(dir) // the next run tries again
		}
	}
	return os.MkdirTemp(parent, pattern)
}

func (g Guestfish) session(ctx context.Context, socket string, edit func(*GuestFiles) error) error {
	dir := filepath.Dir(socket)
	transfer, err := memoryFile() // the files of an encrypted disk must not reach another disk
	if err != nil {
		return err
	}
	defer transfer.Close()
	cache, err := newCache()
	if err != nil {
		return err
	}
	defer os.RemoveAll(cache)
	c := g.command(socket, cache)
	defer c.Close()
	c.ExtraFiles = []*os.File{transfer}
	if err := errors.Join(c.Give(socket), c.Give(dir), c.Give(cache)); err != nil {
		return err
	}
	commands, err := c.StdinPipe()
	if err != nil {
		return err
	}
	answers, stdout := io.Pipe()
	var stderr bytes.Buffer
	c.Stdout, c.Stderr = stdout, &stderr
	ended := make(chan error, 1)
	go func() {
		ended <- c.Run(ctx)
		_, _ = stdout.Close(), commands.Close()
	}()
	files := &GuestFiles{commands: commands, answers: bufio.NewScanner(answers), transfer: transfer}
	err = edit(files)
	files.Do("umount-all")
	files.Do("shutdown")
	_, _ = commands.Close(), answers.Close()
	if failed := <-ended; failed != nil {
		return failure(ctx, "guestfish", failed, stderr.String())
	}
	return cmp.Or(err, files.err)
}

// GuestFiles are the files of a guest. After the first failure its methods do nothing, and Edit returns the
// error.
type GuestFiles struct {
	commands io.Writer
	answers  *bufio.Scanner
	transfer *os.File // carries contents in both directions
	err      error
}

// script returns a line for guestfish. Each byte of an argument is an escape, so none can end it.
func script(command string, args ...string) string {
	line := []byte(command)
	for _, arg := range args {
		line = append(line, ` "`...)
		for _, b := range []byte(arg) {
			line = fmt.Appendf(line, `\x%02x`, b)
		}
		line = append(line, '"')
	}
	return string(line) + "\n"
}

// Do executes a command of guestfish and returns the last line of its output. An argument has at most 1024
// bytes and no zero.
func (f *GuestFiles) Do(command string, args ...string) (last string) {
	const end = "done"
	if f.err == nil {
		_, f.err = io.WriteString(f.commands, script(command, args...)+script("echo", end))
	}
	for f.err == nil && f.answers.Scan() {
		if f.answers.Text() == end {
			return last
		}
		last = f.answers.Text()
	}
	f.err = cmp.Or(f.err, f.answers.Err(), io.ErrUnexpectedEOF)
	return ""
}

// IsFile reports whether a path leads to a regular file.
func (f *GuestFiles) IsFile(path string) bool {
	return f.Do("is-file", path, "followsymlinks:true") == "true"
}

// Read returns the content of a file in the guest, or "" if the file does not exist.
func (f *GuestFiles) Read(path string) string {
	if !f.IsFile(path) {
		return ""
	}
	if size, err := strconv.Atoi(f.Do("filesize", path)); err != nil || size > longestFile {
		f.err = cmp.Or(f.err, fmt.Errorf("%q is too large (want at most %d bytes)", path, longestFile))
	}
	f.Do("download", path, transferPath)
	content, err := io.ReadAll(io.NewSectionReader(f.transfer, 0, longestFile))
	f.err = cmp.Or(f.err, err)
	return string(content)
}

// Write replaces the content of a file. An existing file keeps its owner, mode and labels.
func (f *GuestFiles) Write(path string, content []byte) {
	_, err := f.transfer.WriteAt(content, 0)
	f.err = cmp.Or(f.err, err, f.transfer.Truncate(int64(len(content))))
	f.Do("upload", transferPath, path)
}
