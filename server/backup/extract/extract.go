// Package extract turns a backup or an export into files that plain libvirt boots. It needs no cluster.
package extract

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/internal/qemuimg"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// Names of the files. None has text from the backup.
const (
	DomainFile    = "domain.xml"
	manifestFile  = "manifest.json"
	variablesFile = "uefi-variables.fd"
	tpmStateFile  = "tpm-state"
	tpmKeyFile    = "tpm-key"
	// stagingFolder has all files until they are complete.
	stagingFolder = "incomplete"
)

func diskFile(n int) string { return fmt.Sprintf("disk%d.qcow2", n) }

// parallelChunks is the number of chunks that are read at the same time.
const parallelChunks = 4

// Options say where Write puts a backup.
type Options struct {
	// Dir must be empty or missing.
	Dir string
	// TPM adds the state of the TPM and its key.
	TPM bool
	// Progress, if set, is called with the bytes of all disks that have been read, one call at a time.
	// converting is the name of the file that qemu-img is writing, or "".
	Progress func(done, total int64, converting string)
}

// Source has the data of a manifest's chunks.
type Source interface {
	// Chunk returns a chunk of a disk, whose sum it has verified. It is called concurrently.
	Chunk(ctx context.Context, disk int, c target.Chunk) ([]byte, error)
	// Confirm is called after the last chunk. Its error discards all files.
	Confirm(ctx context.Context) error
}

// folderSource is the Source of a backup.
type folderSource struct{ *target.Folder }

// Chunk implements Source.
func (f folderSource) Chunk(ctx context.Context, _ int, c target.Chunk) ([]byte, error) {
	return f.Get(ctx, c.Sum)
}

// Confirm implements Source.
func (folderSource) Confirm(context.Context) error { return nil }

// extraction is one call of WriteFrom.
type extraction struct {
	Options
	source   Source
	manifest *target.Manifest
	qemuImg  string
	total    int64

	mu   sync.Mutex // guards done and the calls of Progress
	done int64
}

// Write stores a backup as a qcow2 file for each disk, its manifest and a domain, all with mode
// 0600, and returns their paths. After an error it removes what it has written. It needs qemu-img,
// and room for a second copy of the largest disk's data.
func Write(ctx context.Context, t *target.Target, m *target.Manifest, o Options) (paths []string, err error) {
	return WriteFrom(ctx, folderSource{t.FolderOf(m.Source())}, m, o)
}

// Check returns the error that Write has for a directory before it reads any data.
func Check(dir string) error {
	program, advice := qemuimg.Find()
	if _, err := exec.LookPath(program); err != nil {
		return fmt.Errorf("qemu-img is missing (install it: %s)", advice)
	}
	if dir == "" {
		return errors.New("the name of the directory is empty")
	}
	entries, err := os.ReadDir(dir)
	if len(entries) > 0 {
		return fmt.Errorf("%s is not empty (want an empty or a new directory)", dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// WriteFrom is Write for chunks from any source.
func WriteFrom(ctx context.Context, source Source, m *target.Manifest, o Options) (paths []string, err error) {
	if err := Check(o.Dir); err != nil {
		return nil, err
	}
	program, _ := qemuimg.Find()
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	}
	created, err := prepare(o.Dir)
	if err != nil {
		return nil, err
	}
	x := &extraction{Options: o, source: source, manifest: m, qemuImg: program}
	_, x.total = m.Size()
	names, err := x.stage(ctx)
	for _, name := range names {
		if err == nil {
			paths = append(paths, filepath.Join(o.Dir, name))
			err = atomicfile.Replace(x.staged(name), filepath.Join(o.Dir, name))
		}
	}
	if err = errors.Join(err, os.RemoveAll(x.staged(""))); err == nil {
		return paths, nil
	}
	for _, path := range paths {
		_ = os.Remove(path)
	}
	if created {
		_ = os.Remove(o.Dir)
	}
	return nil, err
}

// prepare creates the staging folder, which also keeps a second extraction out of dir.
func prepare(dir string) (created bool, err error) {
	_, err = os.Stat(dir)
	created = errors.Is(err, fs.ErrNotExist)
	if created {
		err = os.MkdirAll(dir, 0o711) // libvirt gives the files to QEMU's user, who must reach them
	}
	if err != nil {
		return false, err
	}
	return created, os.Mkdir(filepath.Join(dir, stagingFolder), 0o700)
}

func (x *extraction) staged(name string) string { return filepath.Join(x.Dir, stagingFolder, name) }

// stage writes all files to the staging folder and returns their names.
func (x *extraction) stage(ctx context.Context) (names []string, err error) {
	m := x.manifest
	files := map[string][]byte{}
	if files[variablesFile], err = uefiVariables(m); err != nil {
		return nil, err
	}
	if x.TPM {
		files[tpmStateFile], files[tpmKeyFile] = m.TPMState, m.TPMKey
	}
	if files[manifestFile], err = describe(m); err != nil {
		return nil, err
	}
	if m.Volume == nil {
		domain, err := newDomain(m, x.Dir).Marshal()
		if err != nil {
			return nil, err
		}
		files[DomainFile] = []byte(domain + "\n")
	}
	for n := range m.Disks {
		if err := x.writeDisk(ctx, n); err != nil {
			return nil, fmt.Errorf("%s: %w", diskFile(n), err)
		}
		names = append(names, diskFile(n))
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if len(files[name]) == 0 {
			continue
		}
		if err := os.WriteFile(x.staged(name), files[name], 0o600); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return names, x.source.Confirm(ctx)
}

// maxVariables is the size in bytes of the largest file of UEFI variables, that of aarch64.
const maxVariables = 64 << 20

// uefiVariables returns the file of the variables, which the libvirt driver may have compressed.
func uefiVariables(m *target.Manifest) ([]byte, error) {
	packed, err := gzip.NewReader(bytes.NewReader(m.UEFIVariables))
	if err != nil {
		return m.UEFIVariables, nil
	}
	variables, err := io.ReadAll(io.LimitReader(packed, maxVariables+1))
	if err != nil || len(variables) > maxVariables {
		return nil, fmt.Errorf("invalid UEFI variables (want a file of up to %d MiB)", maxVariables>>20)
	}
	return variables, nil
}

// describe returns the manifest with the file of each disk, and without chunks and firmware state.
func describe(m *target.Manifest) ([]byte, error) {
	type disk struct {
		File string `json:"file"`
		target.Disk
		Chunks []target.Chunk `json:"chunks,omitempty"` // hides those of Disk
	}
	described := struct {
		target.Manifest
		Disks []disk `json:"disks"`
	}{Manifest: *m}
	described.UEFIVariables = nil
	described.TPMState, described.TPMKey = nil, nil
	for n, d := range m.Disks {
		described.Disks = append(described.Disks, disk{File: diskFile(n), Disk: d})
	}
	text, err := json.MarshalIndent(described, "", "  ")
	return append(text, '\n'), err
}

// writeDisk fills a sparse raw file, and converts it.
func (x *extraction) writeDisk(ctx context.Context, n int) error {
	d, name := &x.manifest.Disks[n], diskFile(n)
	raw, err := os.OpenFile(x.staged("disk.raw"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(raw.Name())
	if err = raw.Truncate(d.Size); err == nil {
		err = x.copyChunks(ctx, n, raw)
	}
	if err := errors.Join(err, raw.Close()); err != nil {
		return err
	}
	x.report(0, name)
	// With the format given, qemu-img interprets nothing that the guest has written.
	cmd := exec.CommandContext(ctx, x.qemuImg, "convert", "-f", "raw", "-O", "qcow2", raw.Name(), x.staged(name))
	output, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		return fmt.Errorf("qemu-img convert: %w: %s", err, bytes.TrimSpace(output))
	}
	return os.Chmod(x.staged(name), 0o600)
}

func (x *extraction) copyChunks(ctx context.Context, n int, raw *os.File) error {
	d := &x.manifest.Disks[n]
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallelChunks)
	for _, c := range d.Chunks {
		if running.Err() != nil {
			break
		}
		group.Go(func() error {
			data, err := x.source.Chunk(running, n, c)
			if err != nil {
				return err
			}
			if want := d.ChunkLength(c.Index); int64(len(data)) != want {
				return fmt.Errorf("the backup is %w: chunk %d has %d bytes instead of %d", target.ErrDamaged, c.Index,
					len(data), want)
			}
			if _, err := raw.WriteAt(data, c.Index*target.ChunkSize); err != nil {
				return err
			}
			x.report(int64(len(data)), "")
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

func (x *extraction) report(read int64, converting string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.done += read
	if x.Progress != nil {
		x.Progress(x.done, x.total, converting)
	}
}
